// Command sdk-generator writes the SDKs that `pulumi package add` makes of a schema. Only official releases of Pulumi bring the
// programs that do it for TypeScript and Go; they use the same library.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	golang "github.com/pulumi/pulumi/pkg/v3/codegen/go"
	"github.com/pulumi/pulumi/pkg/v3/codegen/nodejs"
	"github.com/pulumi/pulumi/pkg/v3/codegen/python"
	"github.com/pulumi/pulumi/pkg/v3/codegen/schema"
)

const tool = "sdk-generator"

type files = map[string][]byte

var languages = map[string]func(*schema.Package) (files, error){
	"go": func(pkg *schema.Package) (files, error) {
		return golang.GeneratePackage(tool, pkg, nil)
	},
	"nodejs": func(pkg *schema.Package) (files, error) {
		return nodejs.GeneratePackage(tool, pkg, nil, nil, true, nil)
	},
	"python": func(pkg *schema.Package) (files, error) {
		return python.GeneratePackage(tool, pkg, nil, nil)
	},
}

// emptyLoader stands for the schemas of other packages, which Oxide's does not name. The library's own way to them begins with the
// plugins of the project around the working directory.
type emptyLoader struct{ schema.Loader }

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: sdk-generator DIRECTORY < schema.json")
		os.Exit(2)
	}

	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "sdk-generator:", err)
		os.Exit(1)
	}
}

// run writes a directory for each language.
func run(directory string) error {
	var spec schema.PackageSpec
	if err := json.NewDecoder(os.Stdin).Decode(&spec); err != nil {
		return err
	}

	for language, generate := range languages {
		// Each generator writes into the package that it gets.
		pkg, problems, err := schema.BindSpec(spec, emptyLoader{}, schema.ValidationOptions{})
		if err != nil {
			return err
		}

		if problems.HasErrors() {
			return problems
		}

		// As `pulumi package add` has it.
		pkg.SupportPack = true

		made, err := generate(pkg)
		if err != nil {
			return fmt.Errorf("%s: %w", language, err)
		}

		if err := write(filepath.Join(directory, language), made); err != nil {
			return err
		}
	}

	return nil
}

func write(directory string, made files) error {
	for name, content := range made {
		file := filepath.Join(directory, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}

		if err := os.WriteFile(file, content, 0o644); err != nil {
			return err
		}
	}

	return nil
}
