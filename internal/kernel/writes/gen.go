package writes

// 'make ebpf' installs the compiler and runs this. The results are committed, so that only a change in bpf/ needs it.
//
//go:generate go run github.com/cilium/ebpf/cmd/bpf2go -go-package writes -target bpf -type event -cflags "-O2 -mcpu=v3 -fno-strict-aliasing -g -Wall -Werror -I/usr/include/x86_64-linux-gnu" hooks bpf/hooks.c
