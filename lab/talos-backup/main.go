// Command talos-backup stands in for Talos' program of this name where it cannot be downloaded. It does what its README says:
// a snapshot of etcd through the Talos API, encrypted with age, to a bucket. Its settings are the same variables.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"filippo.io/age"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/siderolabs/talos/pkg/machinery/api/machine"
	"github.com/siderolabs/talos/pkg/machinery/client"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	recipients, err := age.ParseRecipients(bytes.NewBufferString(os.Getenv("AGE_RECIPIENT_PUBLIC_KEY")))
	if err != nil {
		return fmt.Errorf("AGE_RECIPIENT_PUBLIC_KEY: %w", err)
	}

	snapshot, err := takeSnapshot(ctx)
	if err != nil {
		return fmt.Errorf("cannot take a snapshot of etcd: %w", err)
	}

	var encrypted bytes.Buffer

	writer, err := age.Encrypt(&encrypted, recipients...)
	if err != nil {
		return err
	}

	if _, err := writer.Write(snapshot); err != nil {
		return err
	}

	if err := writer.Close(); err != nil {
		return err
	}

	name := fmt.Sprintf("%s/%s-%s.snap.age", os.Getenv("S3_PREFIX"), os.Getenv("CLUSTER_NAME"), time.Now().UTC().Format(time.RFC3339))

	if err := upload(ctx, name, encrypted.Bytes()); err != nil {
		return fmt.Errorf("cannot upload %s: %w", name, err)
	}

	log.Printf("uploaded %s", name)

	return nil
}

func takeSnapshot(ctx context.Context) ([]byte, error) {
	talos, err := client.New(ctx, client.WithDefaultConfig())
	if err != nil {
		return nil, err
	}
	defer talos.Close() //nolint:errcheck

	reader, err := talos.EtcdSnapshot(ctx, &machine.EtcdSnapshotRequest{})
	if err != nil {
		return nil, err
	}
	defer reader.Close() //nolint:errcheck

	snapshot, err := io.ReadAll(reader)
	if err == nil && len(snapshot) == 0 {
		err = errors.New("it is empty")
	}

	return snapshot, err
}

func upload(ctx context.Context, name string, data []byte) error {
	// Region and credentials are in the environment.
	settings, err := config.LoadDefaultConfig(ctx)
	if err != nil {
		return err
	}

	storage := s3.NewFromConfig(settings, func(options *s3.Options) {
		options.BaseEndpoint = aws.String(os.Getenv("CUSTOM_S3_ENDPOINT"))
		options.UsePathStyle = os.Getenv("USE_PATH_STYLE") != "false"
		options.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	})

	_, err = storage.PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String(os.Getenv("BUCKET")), Key: &name, Body: bytes.NewReader(data)})

	return err
}
