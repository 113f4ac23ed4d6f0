package host

// 'make ebpf' installs the compiler and runs this. The results are committed.
//
//go:generate go run github.com/cilium/ebpf/cmd/bpf2go -go-package host -target bpf -type event -cflags "-O2 -mcpu=v3 -fno-strict-aliasing -g -Wall -Werror -I/usr/include/x86_64-linux-gnu -I../../../../internal/plane/fastpath/tc/bpf" plain bpf/plain.c
