# The Debian and the RPM package: scripts/package fills bin/package/stage and calls nfpm.
name: shoal
arch: ${NFPM_ARCH}
platform: linux
version: ${VERSION}
version_schema: none
section: net
priority: optional
maintainer: The Shoal authors <shoal@shoalnet.invalid>
description: |
  overlay networks and virtual IPs for services on many machines
  Shoal gives services on many Linux machines a network of their own: a name
  and a virtual IP for each, balanced over its healthy replicas on any node,
  in the words of Docker Swarm. This package has the node agent, which is the
  command line as well.
homepage: https://github.com/shoalnet/shoal
license: Apache-2.0
depends:
  - kmod
recommends:
  - containerd
  - restic
contents:
  - {src: bin/package/stage/shoal, dst: /usr/bin/shoal, file_info: {mode: 0755}}
  - {src: ../../bin/shoal, dst: /usr/lib/cni/shoal-cni, type: symlink, packager: deb}
  - {src: ../../bin/shoal, dst: /usr/libexec/cni/shoal-cni, type: symlink, packager: rpm}
  - {src: bin/package/stage/shoal.service, dst: /usr/lib/systemd/system/shoal.service, file_info: {mode: 0644}}
  - {src: bin/package/stage/shoal.default, dst: /etc/default/shoal, type: config|noreplace, file_info: {mode: 0644}}
  - {src: bin/package/stage/needrestart.conf, dst: /etc/needrestart/conf.d/shoal.conf, type: config|noreplace, file_info: {mode: 0644}}
  - {src: bin/package/stage/networkmanager.conf, dst: /usr/lib/NetworkManager/conf.d/30-shoal.conf, file_info: {mode: 0644}}
  - {src: bin/package/stage/address/*, dst: /usr/share/shoal/address/, file_info: {mode: 0755}}
  - {src: bin/package/stage/unit.sh, dst: /usr/share/shoal/unit.sh, file_info: {mode: 0644}}
  - {src: bin/package/stage/sysctl.conf, dst: /usr/lib/sysctl.d/30-shoal.conf, file_info: {mode: 0644}}
  - {src: bin/package/stage/modules-load.conf, dst: /usr/lib/modules-load.d/shoal.conf, file_info: {mode: 0644}}
  - {src: bin/package/stage/completion/shoal, dst: /usr/share/bash-completion/completions/shoal, file_info: {mode: 0644}}
  - {src: bin/package/stage/completion/_shoal, dst: /usr/share/zsh/vendor-completions/_shoal, file_info: {mode: 0644}, packager: deb}
  - {src: bin/package/stage/completion/_shoal, dst: /usr/share/zsh/site-functions/_shoal, file_info: {mode: 0644}, packager: rpm}
  - {src: bin/package/stage/completion/shoal.fish, dst: /usr/share/fish/vendor_completions.d/shoal.fish, file_info: {mode: 0644}}
  - {src: bin/package/stage/man/*.gz, dst: /usr/share/man/man1/, file_info: {mode: 0644}}
  - {src: bin/package/stage/copyright, dst: /usr/share/doc/shoal/copyright, file_info: {mode: 0644}}
  - {src: bin/package/stage/changelog.gz, dst: /usr/share/doc/shoal/changelog.gz, file_info: {mode: 0644}, packager: deb}
  - {src: bin/package/stage/app.conflist, dst: /usr/share/doc/shoal/examples/app.conflist, file_info: {mode: 0644}}
  - {src: bin/package/stage/sbom.txt, dst: /usr/share/doc/shoal/sbom.txt, file_info: {mode: 0644}}
  - {src: bin/package/stage/licenses.txt, dst: /usr/share/doc/shoal/licenses.txt, file_info: {mode: 0644}}
  - {src: bin/package/stage/lintian, dst: /usr/share/lintian/overrides/shoal, file_info: {mode: 0644}, packager: deb}
overrides:
  deb:
    scripts:
      preinstall: deploy/package/preinst.sh
      postinstall: deploy/package/postinst.sh
      preremove: deploy/package/prerm.sh
      postremove: deploy/package/postrm.sh
  rpm:
    scripts:
      preinstall: deploy/package/rpm-pre.sh
      postinstall: deploy/package/rpm-post.sh
      preremove: deploy/package/rpm-preun.sh
      postremove: deploy/package/rpm-postun.sh
