// Command language-host is the pulumi-language-python of a Pulumi that was built: only releases bring one. It runs programs
// with the SDK's own script and finds their Python with the SDK's own library.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/pulumi/pulumi/sdk/v3/go/common/util/rpcutil"
	"github.com/pulumi/pulumi/sdk/v3/go/common/version"
	pulumirpc "github.com/pulumi/pulumi/sdk/v3/proto/go"
	"github.com/pulumi/pulumi/sdk/v3/python/toolchain"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	// errorShown is the exit code of a program that has told the user what is wrong.
	errorShown = 32
	// grace is the time that an interrupted program has before it is killed.
	grace = 5 * time.Second
	// engineInterval is the pause between two health checks of the engine. As with the official host, a killed engine goes
	// unnoticed for that long.
	engineInterval = 5 * time.Minute
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "pulumi-language-python:", err)
		os.Exit(1)
	}
}

func run() error {
	ctx, end := signal.NotifyContext(context.Background(), os.Interrupt)
	defer end()

	program, err := os.Executable()
	if err != nil {
		return err
	}

	h := &host{ctx: ctx, end: end, script: program + "-exec"}

	if len(os.Args) > 1 {
		h.engine = os.Args[len(os.Args)-1]

		if err := rpcutil.Healthcheck(ctx, h.engine, engineInterval, end); err != nil {
			return err
		}
	}

	over := make(chan bool)
	context.AfterFunc(ctx, func() { close(over) })

	server, err := rpcutil.ServeWithOptions(rpcutil.ServeOptions{
		Cancel: over,
		Init: func(server *grpc.Server) error {
			pulumirpc.RegisterLanguageRuntimeServer(server, h)

			return nil
		},
	})
	if err != nil {
		return err
	}

	fmt.Println(server.Port)

	return <-server.Done
}

type host struct {
	pulumirpc.UnimplementedLanguageRuntimeServer

	ctx context.Context //nolint:containedctx // the life of the whole host
	end context.CancelFunc
	// script is the file that runs a program in its own Python.
	script string
	engine string
}

func (h *host) Handshake(_ context.Context, request *pulumirpc.LanguageHandshakeRequest) (*pulumirpc.LanguageHandshakeResponse, error) {
	h.engine = request.EngineAddress

	return &pulumirpc.LanguageHandshakeResponse{}, nil
}

func (h *host) GetPluginInfo(context.Context, *emptypb.Empty) (*pulumirpc.PluginInfo, error) {
	return &pulumirpc.PluginInfo{Version: version.Version}, nil
}

func (h *host) Cancel(context.Context, *emptypb.Empty) (*emptypb.Empty, error) {
	h.end()

	return &emptypb.Empty{}, nil
}

// python is the Python that the options of a project name.
func python(info *pulumirpc.ProgramInfo) (toolchain.Toolchain, error) {
	options := toolchain.PythonOptions{Root: info.RootDirectory, ProgramDir: info.ProgramDirectory}
	named := info.Options.AsMap()
	options.Virtualenv, _ = named["virtualenv"].(string)

	switch named["toolchain"] {
	case nil:
	case "pip":
		options.Toolchain = toolchain.Pip
	case "poetry":
		options.Toolchain = toolchain.Poetry
	case "uv":
		options.Toolchain = toolchain.Uv
	default:
		return nil, fmt.Errorf("unsupported toolchain option: %v", named["toolchain"])
	}

	return toolchain.ResolveToolchain(options)
}

func (h *host) About(ctx context.Context, request *pulumirpc.AboutRequest) (*pulumirpc.AboutResponse, error) {
	tools, err := python(request.Info)
	if err != nil {
		return nil, err
	}

	// Every run asks this, so the SDK's own way, which starts Python three times and pip with it, takes too long.
	command, err := tools.Command(ctx, "--version")
	if err != nil {
		return nil, err
	}

	told, err := command.Output()

	return &pulumirpc.AboutResponse{Executable: command.Path, Version: strings.TrimSpace(strings.TrimPrefix(string(told), "Python "))}, err
}

func (h *host) InstallDependencies(
	request *pulumirpc.InstallDependenciesRequest, server grpc.ServerStreamingServer[pulumirpc.InstallDependenciesResponse],
) error {
	tools, err := python(request.Info)
	if err != nil {
		return err
	}

	closer, stdout, stderr, err := rpcutil.MakeInstallDependenciesStreams(server, request.IsTerminal)
	if err != nil {
		return err
	}

	err = tools.InstallDependencies(server.Context(), request.Info.ProgramDirectory, request.UseLanguageVersionTools, true, stdout, stderr)

	return errors.Join(err, closer.Close())
}

func (h *host) GetProgramDependencies(
	ctx context.Context, request *pulumirpc.GetProgramDependenciesRequest,
) (*pulumirpc.GetProgramDependenciesResponse, error) {
	tools, err := python(request.Info)
	if err != nil {
		return nil, err
	}

	response := &pulumirpc.GetProgramDependenciesResponse{}

	packages, err := tools.ListPackages(ctx, request.TransitiveDependencies)
	for _, pkg := range packages {
		response.Dependencies = append(response.Dependencies, &pulumirpc.DependencyInfo{Name: pkg.Name, Version: pkg.Version})
	}

	return response, err
}

// GetRequiredPackages reads the file in which each installed SDK names its plugin.
func (h *host) GetRequiredPackages(
	ctx context.Context, request *pulumirpc.GetRequiredPackagesRequest,
) (*pulumirpc.GetRequiredPackagesResponse, error) {
	tools, err := python(request.Info)
	if err != nil {
		return nil, err
	}

	if err := tools.EnsureVenv(ctx, request.Info.ProgramDirectory, false, true, os.Stdout, os.Stderr); err != nil {
		return nil, err
	}

	// The official host always lists the packages. With uv, that installs them and fails on an outdated lock file. With pip, it
	// only takes time.
	if request.Info.Options.AsMap()["toolchain"] == "uv" {
		if _, err := tools.ListPackages(ctx, true); err != nil {
			return nil, err
		}
	}

	virtualenv, err := tools.VirtualEnvPath(ctx)
	if err != nil {
		return nil, err
	}

	files, err := filepath.Glob(filepath.Join(virtualenv, "lib", "python3.*", "site-packages", "*", "pulumi-plugin.json"))
	if err != nil {
		return nil, err
	}

	response := &pulumirpc.GetRequiredPackagesResponse{}

	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}

		var plugin struct {
			Resource              bool
			Name, Version, Server string
		}

		if err := json.Unmarshal(text, &plugin); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}

		if plugin.Resource {
			response.Packages = append(response.Packages, &pulumirpc.PackageDependency{
				Kind: "resource", Name: plugin.Name, Version: "v" + plugin.Version, Server: plugin.Server,
			})
		}
	}

	return response, nil
}

func (h *host) Run(ctx context.Context, request *pulumirpc.RunRequest) (*pulumirpc.RunResponse, error) {
	tools, err := python(request.Info)
	if err != nil {
		return nil, err
	}

	if err := tools.ValidateVenv(ctx); err != nil {
		return nil, err
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(h.ctx, stop)()

	program, err := tools.Command(ctx, append([]string{"-u", h.script}, h.arguments(request)...)...)
	if err != nil {
		return nil, err
	}

	settings, err := settings(request)
	if err != nil {
		return nil, err
	}

	program.Env = append(program.Environ(), settings...)
	program.Stdout, program.Stderr = os.Stdout, os.Stderr
	program.Cancel = func() error { return program.Process.Signal(os.Interrupt) }
	program.WaitDelay = grace

	err = program.Run()

	var ended *exec.ExitError

	switch {
	case err == nil:
		return &pulumirpc.RunResponse{}, nil
	case errors.As(err, &ended) && ended.ExitCode() == errorShown:
		return &pulumirpc.RunResponse{Bail: true}, nil
	default:
		return &pulumirpc.RunResponse{Error: "the program failed: " + err.Error()}, nil
	}
}

// settings are the variables in which the SDK looks for the stack's settings. It takes no null for having none.
func settings(request *pulumirpc.RunRequest) ([]string, error) {
	config, secrets := map[string]string{}, []string{}
	maps.Copy(config, request.Config)

	values, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}

	keys, err := json.Marshal(append(secrets, request.ConfigSecretKeys...))

	return []string{"PULUMI_CONFIG=" + string(values), "PULUMI_CONFIG_SECRET_KEYS=" + string(keys)}, err
}

func (h *host) arguments(request *pulumirpc.RunRequest) []string {
	return append([]string{
		"--monitor=" + request.MonitorAddress,
		"--engine", h.engine,
		"--project=" + request.Project,
		"--root_directory=" + request.Info.RootDirectory,
		"--stack=" + request.Stack,
		"--pwd=" + request.Pwd,
		"--organization=" + request.Organization,
		fmt.Sprintf("--parallel=%d", request.Parallel),
		fmt.Sprintf("--dry_run=%t", request.DryRun),
		request.Info.EntryPoint,
	}, request.Args...)
}

// RunPlugin starts a plugin that has a PulumiPlugin.yaml and a __main__.py, and streams its output to the engine.
func (h *host) RunPlugin(request *pulumirpc.RunPluginRequest, server grpc.ServerStreamingServer[pulumirpc.RunPluginResponse]) error {
	tools, err := python(request.Info)
	if err != nil {
		return err
	}

	plugin, err := tools.Command(server.Context(), append([]string{request.Info.ProgramDirectory}, request.Args...)...)
	if err != nil {
		return err
	}

	closer, stdout, stderr, err := rpcutil.MakeRunPluginStreams(server, false)
	if err != nil {
		return err
	}

	plugin.Dir, plugin.Env = request.Pwd, append(plugin.Environ(), request.Env...)
	plugin.Stdout, plugin.Stderr = stdout, stderr

	return errors.Join(plugin.Run(), closer.Close())
}
