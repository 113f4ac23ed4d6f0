// Genproto generates the Go code of the .proto files given, with the compiler
// and the plugins that go.mod pins, so that neither protoc nor anything else
// outside the module is needed:
//
//	go run ./internal/tools/genproto api shoal/v1/shoal.proto
//
// The first argument is the import root, where the output goes too. Genproto
// also writes the code that copies a service's settings between package spec and
// the messages, the stubs below internal/api, and most of package client.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/protoutil"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: genproto ROOT FILE…")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "genproto:", err)
		os.Exit(1)
	}
}

// compile returns the request for the plugins.
func compile(root string, files []string) (*pluginpb.CodeGeneratorRequest, error) {
	c := protocompile.Compiler{
		Resolver:       &protocompile.SourceResolver{ImportPaths: []string{root}},
		SourceInfoMode: protocompile.SourceInfoStandard,
	}
	compiled, err := c.Compile(context.Background(), files...)
	if err != nil {
		return nil, err
	}
	req := &pluginpb.CodeGeneratorRequest{FileToGenerate: files, Parameter: proto.String("paths=source_relative")}
	seen := map[string]bool{}
	var add func(f *descriptorpb.FileDescriptorProto)
	add = func(f *descriptorpb.FileDescriptorProto) {
		if seen[f.GetName()] {
			return
		}
		seen[f.GetName()] = true
		for _, d := range f.Dependency {
			if r := compiled.FindFileByPath(d); r != nil {
				add(protoutil.ProtoFromFileDescriptor(r))
			}
		}
		req.ProtoFile = append(req.ProtoFile, f)
	}
	for _, f := range compiled {
		add(protoutil.ProtoFromFileDescriptor(f))
	}
	return req, nil
}

func run(root string, files []string) error {
	req, err := compile(root, files)
	if err != nil {
		return err
	}
	out, err := ownFiles(root, req)
	if err != nil {
		return err
	}
	in, err := proto.Marshal(req)
	if err != nil {
		return err
	}
	for _, plugin := range []string{"protoc-gen-go", "protoc-gen-connect-go"} {
		cmd := exec.Command("go", "tool", plugin)
		cmd.Stdin, cmd.Stderr = bytes.NewReader(in), os.Stderr
		answer, err := cmd.Output()
		if err != nil {
			return fmt.Errorf("%s: %w", plugin, err)
		}
		var resp pluginpb.CodeGeneratorResponse
		if err := proto.Unmarshal(answer, &resp); err != nil {
			return fmt.Errorf("%s: %w", plugin, err)
		}
		if resp.GetError() != "" {
			return fmt.Errorf("%s: %s", plugin, resp.GetError())
		}
		for _, f := range resp.File {
			code := []byte(f.GetContent())
			if strings.HasSuffix(f.GetName(), ".connect.go") {
				if code, err = aliasClients(f.GetContent()); err != nil {
					return fmt.Errorf("%s: %w", f.GetName(), err)
				}
			}
			out[f.GetName()] = code
		}
	}
	for name, code := range out {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, code, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// ownFiles returns the files that no plugin generates, by their paths relative to root.
func ownFiles(root string, req *pluginpb.CodeGeneratorRequest) (map[string][]byte, error) {
	all, err := services(req)
	if err != nil {
		return nil, err
	}
	out, errs := map[string][]byte{}, make([]error, 4)
	out[settingsFile], errs[0] = settings(req)
	out[rpcFile], errs[1] = stubs(rpcTemplate, all)
	out[typedFile], errs[2] = stubs(typedTemplate, all)
	out[publicFile], errs[3] = publicClient(filepath.Join(root, clientDir))
	return out, errors.Join(errs...)
}
