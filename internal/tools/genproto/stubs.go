package main

import (
	"bytes"
	_ "embed"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"text/template"

	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

// The files of stubs, relative to the import root.
const (
	rpcFile   = "../internal/api/rpc/shoal.gen.go"
	typedFile = "../internal/api/typed/shoal.gen.go"
)

var (
	//go:embed rpc.tmpl
	rpcTemplate string
	//go:embed typed.tmpl
	typedTemplate string
)

// service and call are what the templates get of a .proto file.
type (
	service struct {
		Name, FullName string
		Calls          []call
	}
	call struct {
		Name    string
		Comment string // whole lines
		Kind    string // Unary, ServerStream, ClientStream or BidiStream
		Q, A    string // the types of the request and the answer
	}
)

// services returns the services of the files to generate.
func services(req *pluginpb.CodeGeneratorRequest) ([]service, error) {
	plugin, err := protogen.Options{}.New(req)
	if err != nil {
		return nil, err
	}
	var all []service
	for _, name := range req.GetFileToGenerate() {
		for _, s := range plugin.FilesByPath[name].Services {
			next := service{Name: s.GoName, FullName: string(s.Desc.FullName())}
			for _, m := range s.Methods {
				if m.Desc.Options().(*descriptorpb.MethodOptions).GetIdempotencyLevel() != 0 {
					return nil, fmt.Errorf("%s has an idempotency_level, which package rpc would ignore: remove it", m.Desc.FullName())
				}
				next.Calls = append(next.Calls, call{
					Name: m.GoName, Comment: m.Comments.Leading.String(), Kind: kindOf(m),
					Q: "shoalv1." + m.Input.GoIdent.GoName, A: "shoalv1." + m.Output.GoIdent.GoName,
				})
			}
			all = append(all, next)
		}
	}
	return all, nil
}

func kindOf(m *protogen.Method) string {
	switch up, down := m.Desc.IsStreamingClient(), m.Desc.IsStreamingServer(); {
	case up && down:
		return "BidiStream"
	case up:
		return "ClientStream"
	case down:
		return "ServerStream"
	}
	return "Unary"
}

// stubs returns the code that a template makes of the services.
func stubs(text string, all []service) ([]byte, error) {
	t, err := template.New("").Parse(text)
	if err != nil {
		return nil, err
	}
	var code bytes.Buffer
	if err := t.Execute(&code, all); err != nil {
		return nil, err
	}
	return format.Source(code.Bytes())
}

// aliasClients turns the client interfaces in the output of Connect's plugin into aliases of those of package typed.
func aliasClients(code string) ([]byte, error) {
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, "", code, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	replace := func(from, to token.Pos, text string) {
		code = code[:files.Position(from).Offset] + text + code[files.Position(to).Offset:]
	}
	for _, decl := range slices.Backward(f.Decls) {
		d, ok := decl.(*ast.GenDecl)
		if !ok {
			continue
		}
		switch s := d.Specs[0].(type) {
		case *ast.TypeSpec:
			if name := s.Name.Name; s.Name.IsExported() && strings.HasSuffix(name, "Client") {
				replace(d.Pos(), d.End(), fmt.Sprintf("//\n// It has a method for each one of [%sHandler].\ntype %s = typed.%[2]s",
					strings.TrimSuffix(name, "Client"), name))
			}
		case *ast.ImportSpec:
			replace(d.Rparen, d.Rparen, "\t\"github.com/shoalnet/shoal/internal/api/typed\"\n")
		}
	}
	return format.Source([]byte(code))
}
