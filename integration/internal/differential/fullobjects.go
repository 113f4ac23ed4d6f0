package differential

// The full objects of each type, as a [thinner] reads them. $SECRET and $CONFIG stand for IDs.
const (
	fullLabels = `"Labels":{"tier":"a","empty":""}`
	fullPolicy = `{"Parallelism":2,"Delay":1000000000,"FailureAction":{"?":["pause","continue"]},"Monitor":2000000000,
		"MaxFailureRatio":0.5,"Order":{"?":["start-first","stop-first"]}}`
	fullHealth = `"Healthcheck":{"Test":{"?":[["CMD","true"],["CMD-SHELL","true"],["NONE"]]},"Interval":5000000000,
		"Timeout":3000000000,"StartPeriod":1000000000,"Retries":2}`
	fullMounts = `"Mounts":[{"!Type":"volume","Source":"vol1","!Target":"/data","ReadOnly":false,` + restOfMounts
	// Shoal refuses replicas that write to one volume, and can't share its node.
	readersMounts = `"Mounts":[{"!Type":"volume","Source":"vol1","!Target":"/data","!ReadOnly":true,` + restOfMounts
	restOfMounts  = `
			"VolumeOptions":{"NoCopy":true,` + fullLabels + `,"DriverConfig":{"Name":"local","Options":{}}}},
		{"!Type":"bind","!Source":"/etc","!Target":"/node","ReadOnly":true,
			"BindOptions":{"Propagation":"rprivate","NonRecursive":true}},
		{"!Type":"tmpfs","!Target":"/scratch","TmpfsOptions":{"SizeBytes":1048576,"Mode":448}}]`
	fullUlimits = `"Ulimits":[{"!Name":"nofile","Soft":500,"!Hard":600}]`
	fullFile    = `"!File":{"!Name":"file","UID":"1000","GID":"1000","Mode":256}`

	fullService = `{"!Name":"` + subject + `",` + fullLabels + `,
		"Mode":{"?":[{"Replicated":{"Replicas":2}},{"Replicated":{"Replicas":0}},{"Global":{}}]},
		"UpdateConfig":` + fullPolicy + `,"RollbackConfig":` + fullPolicy + `,
		"EndpointSpec":{"?":[
			{"Mode":"vip","Ports":[{"Name":"web","Protocol":"tcp","!TargetPort":80,"!PublishedPort":18090,"PublishMode":"ingress"},
				{"Name":"names","Protocol":"udp","!TargetPort":53,"!PublishedPort":18092}]},
			{"Mode":"dnsrr","Ports":[{"Name":"web","!TargetPort":80,"!PublishedPort":18091,"!PublishMode":"host"}]}]},
		"!TaskTemplate":` + fullTemplate + `}`
	fullJob = `{"!Name":"` + subject + `","!TaskTemplate":` + fullTemplate + `,
		"!Mode":{"?":[{"!ReplicatedJob":{"MaxConcurrent":2,"TotalCompletions":3}},{"!GlobalJob":{}}]}}`
	fullTemplate = `{"ForceUpdate":3,"Runtime":"container",
		"Networks":[{"!Target":"net2","Aliases":["also"],"DriverOpts":{"colour":"red"}}],
		"Resources":{"Limits":{"NanoCPUs":500000000,"MemoryBytes":67108864,"Pids":40},
			"Reservations":{"NanoCPUs":100000000,"MemoryBytes":8388608}},
		"RestartPolicy":{"Condition":{"?":["none","on-failure","any"]},"Delay":{"?":[0,1000000000]},"MaxAttempts":3,
			"Window":60000000000},
		"Placement":{"Constraints":["node.role == manager"],"MaxReplicas":2,
			"Preferences":[{"!Spread":{"!SpreadDescriptor":"node.labels.zone"}}],
			"Platforms":[{"Architecture":"amd64","OS":"linux"}]},
		"LogDriver":{"Name":"json-file","Options":{"max-size":"1m"}},
		"!ContainerSpec":{"!Image":"` + swarmImage + `:1",` + fullLabels + `,` + fullHealth + `,` + readersMounts + `,` + fullUlimits + `,
			"Command":["sh"],"Args":["-c","true"],"Hostname":"box","Env":["B=2","A=1"],"Dir":"/tmp","User":"1000",
			"Groups":["2000"],"Init":{"?":[true,false]},"StopSignal":"SIGINT","TTY":true,"OpenStdin":true,"ReadOnly":true,
			"StopGracePeriod":{"?":[0,3000000000]},"Hosts":["127.0.0.8 far near"],"Isolation":"default",
			"Privileges":{"SELinuxContext":{"Disable":true}},"Sysctls":{"net.core.somaxconn":"512"},
			"DNSConfig":{"Nameservers":["127.0.0.9"],"Search":["example.test"],"Options":["ndots:2"]},
			"CapabilityAdd":["CAP_NET_ADMIN"],"CapabilityDrop":["MKNOD"],
			"Secrets":[{"!SecretID":"$SECRET","!SecretName":"given",` + fullFile + `}],
			"Configs":[{"!ConfigID":"$CONFIG","!ConfigName":"given",` + fullFile + `}]}}`

	fullNetwork = `"!Name":"` + subject + `",` + fullLabels + `,"CheckDuplicate":true,"Internal":true,"Attachable":true,
		"Options":{"com.docker.network.driver.mtu":"1400","com.example.colour":"red"},
		"IPAM":{"Driver":"default","Options":{"colour":"red"},"Config":[{"!Subnet":"192.168.202.0/24",
			"Gateway":"192.168.202.254","IPRange":"192.168.202.0/25"`
	fullBridge  = `{"Driver":"bridge",` + fullNetwork + `,"AuxiliaryAddresses":{"nas":"192.168.202.9"}}]}}`
	fullOverlay = `{"!Driver":"overlay",` + fullNetwork + `}]}}`

	fullVolume = `{"!Name":"` + subject + `",` + fullLabels + `,"Driver":"local",
		"DriverOpts":{"?":[{},{"!type":"tmpfs","!device":"tmpfs","o":"size=1m"}]}}`
	fullBlob = `{"!Name":"` + subject + `",` + fullLabels + `,"!Data":"aGVsbG8=","Templating":{"!Name":"golang"}}`

	fullContainer = `{"!Image":"` + Image + `","!Cmd":["sh"],` + fullLabels + `,` + fullHealth + `,
		"Hostname":"box","Domainname":"example.test","User":"1000","AttachStdin":true,"AttachStdout":true,
		"AttachStderr":true,"Tty":true,"OpenStdin":true,"StdinOnce":true,"Env":["B=2"],"Entrypoint":["busybox"],
		"WorkingDir":"/tmp","StopSignal":"SIGINT","StopTimeout":{"?":[0,15]},"ExposedPorts":{"80/tcp":{}},
		"Volumes":{"/own":{}},"Shell":["sh","-c"],
		"!HostConfig":{` + fullMounts + `,` + fullUlimits + `,"NetworkMode":{"?":["default","bridge","net1"]},
			"Binds":["vol2:/more:ro"],"LogConfig":{"Type":"json-file","Config":{"max-size":"1m"}},
			"PortBindings":{"80/tcp":[{"HostIp":"127.0.0.1","HostPort":"18080"}]},
			"RestartPolicy":{"?":[{"Name":"always"},{"!Name":"on-failure","MaximumRetryCount":3}]},
			"CapAdd":["NET_ADMIN"],"CapDrop":["MKNOD"],"Dns":["127.0.0.9"],"DnsOptions":["ndots:2"],
			"DnsSearch":["example.test"],"ExtraHosts":["far:127.0.0.8"],"GroupAdd":["2000"],"IpcMode":"private",
			"OomScoreAdj":100,"ReadonlyRootfs":true,"SecurityOpt":["no-new-privileges"],"Tmpfs":{"/run":"size=1m"},
			"ShmSize":1048576,"Sysctls":{"kernel.msgmax":"9000"},"Init":{"?":[true,false]},"CpuShares":512,
			"CpusetCpus":"0","NanoCpus":500000000,"Memory":67108864,"MemoryReservation":33554432,"PidsLimit":40}}`

	fullNode  = `{"Name":"first",` + fullLabels + `,"!Role":"manager","!Availability":{"?":["active","pause"]}}`
	fullSwarm = `{"!Name":"default",` + fullLabels + `,"Orchestration":{"TaskHistoryRetentionLimit":{"?":[0,3]}},
		"Raft":{"SnapshotInterval":5000,"KeepOldSnapshots":1,"LogEntriesForSlowFollowers":400,"ElectionTick":10,"HeartbeatTick":1},
		"Dispatcher":{"HeartbeatPeriod":6000000000},"CAConfig":{"NodeCertExpiry":172800000000000},
		"EncryptionConfig":{"AutoLockManagers":false},
		"TaskDefaults":{"LogDriver":{"!Name":"json-file","Options":{"max-size":"1m"}}}}`
)
