package differential

// moreCreateOptions are those that only ReadBack tries, beside createOptions.
var moreCreateOptions = map[string]string{
	"network=shared": host(`"NetworkMode":"container:ctr2"`),
	"network=host":   host(`"NetworkMode":"host"`),
	"network=fixed": `{"HostConfig":{"NetworkMode":"net1"},"NetworkingConfig":{"EndpointsConfig":{"net1":` +
		`{"Aliases":["also"],"IPAMConfig":{"IPv4Address":"192.168.201.9"}}}}}`,
	"network=all":   `{"ExposedPorts":{"80/tcp":{}},"HostConfig":{"PublishAllPorts":true}}`,
	"network=link":  host(`"Links":["ctr2:other"]`),
	"volume=from":   host(`"VolumesFrom":["ctr2:ro"]`),
	"volume=path":   host(`"Binds":["/tmp:/node:ro"]`),
	"entrypoint":    `{"Entrypoint":["busybox"]}`,
	"health":        `{"Healthcheck":{"Test":["CMD-SHELL","true"],"Interval":5000000000,"Retries":2}}`,
	"domain":        `{"Hostname":"box","Domainname":"example.test"}`,
	"tty":           `{"Tty":true}`,
	"init":          host(`"Init":true,"ReadonlyRootfs":true,"ShmSize":1048576`),
	"security":      host(`"SecurityOpt":["no-new-privileges"]`),
	"privileged":    host(`"Privileged":true`),
	"device":        host(`"Devices":[{"PathOnHost":"/dev/zero","PathInContainer":"/dev/nothing","CgroupPermissions":"r"}]`),
	"cpu=quota":     host(`"CpuQuota":50000,"CpuPeriod":100000,"PidsLimit":40`),
	"sysctl":        host(`"Sysctls":{"kernel.msgmax":"9000"}`),
	"log=details":   host(`"LogConfig":{"Type":"json-file","Config":{"labels":"tier","env":"A"}}`),
	"program=tries": host(`"RestartPolicy":{"Name":"on-failure","MaximumRetryCount":3}`),
}

func template(fields string) string { return `{"TaskTemplate":{` + fields + `}}` }
func program(fields string) string  { return template(`"ContainerSpec":{` + fields + `}`) }

var serviceOptions = map[string]string{
	"mode=replicas": `{"Mode":{"Replicated":{"Replicas":2}}}`,
	"mode=global":   `{"Mode":{"Global":{}}}`,
	"labels":        `{"Labels":{"tier":"a","empty":""}}`,
	"update":        `{"UpdateConfig":{"Parallelism":2,"Delay":1000000000,"FailureAction":"rollback","Order":"start-first"}}`,
	"rollback":      `{"RollbackConfig":{"Parallelism":0,"Monitor":2000000000,"MaxFailureRatio":0.5}}`,
	"ports=ingress": `{"EndpointSpec":{"Ports":[{"Name":"web","TargetPort":80,"PublishedPort":18090},{"Protocol":"udp","TargetPort":53}]}}`,
	"ports=host":    `{"EndpointSpec":{"Mode":"dnsrr","Ports":[{"TargetPort":80,"PublishedPort":18091,"PublishMode":"host"}]}}`,
	"network":       template(`"Networks":[{"Target":"net2","Aliases":["also"]}]`),
	"resources":     template(`"Resources":{"Limits":{"NanoCPUs":500000000,"MemoryBytes":67108864,"Pids":40},"Reservations":{"MemoryBytes":8388608}}`),
	"restart":       template(`"RestartPolicy":{"Condition":"on-failure","Delay":0,"MaxAttempts":3,"Window":60000000000}`),
	"placement":     template(`"Placement":{"MaxReplicas":2,"Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.zone"}}]}`),
	"log=sized":     template(`"LogDriver":{"Name":"json-file","Options":{"max-size":"1m","labels":"tier"}}`),
	"log=other":     template(`"LogDriver":{"Name":"gelf","Options":{"gelf-address":"udp://127.0.0.1:1"}}`),
	"force":         template(`"ForceUpdate":3`),
	"command":       program(`"Command":["sh"],"Args":["-c","true"],"Dir":"/tmp","User":"1000","Groups":["2000"]`),
	"env":           program(`"Env":["B=two words","A=1"],"Labels":{"tier":"b"},"Hostname":"box-{{.Task.Slot}}"`),
	"stop":          program(`"StopSignal":"SIGINT","StopGracePeriod":0`),
	"health=own":    program(`"Healthcheck":{"Test":["CMD","true"],"Interval":5000000000}`),
	"health=none":   program(`"Healthcheck":{"Test":["NONE"]}`),
	"dns":           program(`"Hosts":["127.0.0.8 far near"],"DNSConfig":{"Nameservers":["127.0.0.9"],"Search":["example.test"],"Options":["ndots:2"]}`),
	"mounts": program(`"Mounts":[{"Type":"volume","Source":"vol1","Target":"/data","ReadOnly":true,"VolumeOptions":{"NoCopy":true}},` +
		`{"Type":"bind","Source":"/tmp","Target":"/node/","ReadOnly":true},{"Type":"tmpfs","Target":"/scratch","TmpfsOptions":{"SizeBytes":1048576}}]`),
	"caps":  program(`"CapabilityAdd":["CAP_NET_ADMIN"],"CapabilityDrop":["MKNOD"],"Sysctls":{"net.core.somaxconn":"512"}`),
	"flags": program(`"Init":true,"TTY":true,"ReadOnly":true,"Isolation":"default","Ulimits":[{"Name":"nofile","Soft":500,"Hard":600}]`),
}

var networkOptions = map[string]string{
	"driver=overlay": `{"Driver":"overlay"}`,
	"driver=open":    `{"Driver":"overlay","Attachable":true}`,
	"driver=bridge":  `{"Driver":"bridge","Attachable":true,"Options":{"com.docker.network.bridge.enable_ip_masquerade":"true"}}`,
	"internal":       `{"Internal":true}`,
	"labels":         `{"Labels":{"tier":"a","empty":""}}`,
	"mtu":            `{"Options":{"com.docker.network.driver.mtu":"1400"}}`,
	"unknown":        `{"Options":{"com.example.colour":"red"}}`,
	"ipam=subnet":    `{"IPAM":{"Driver":"default","Config":[{"Subnet":"192.168.202.0/24"}]}}`,
	"ipam=range":     `{"IPAM":{"Config":[{"Subnet":"192.168.202.0/24","Gateway":"192.168.202.254","IPRange":"192.168.202.0/25"}]}}`,
	"ipam=options":   `{"IPAM":{"Driver":"default","Options":{"colour":"red"}}}`,
}
