package dockerhints

import (
	"slices"
	"strings"
)

const (
	// atSocket ends the hints of the commands that package internal/feature/docker/api serves.
	atSocket = " with DOCKER_HOST=unix:///run/shoal/docker.sock"

	otherTool = "use Docker or another tool for this; 'shoal image' has ls, pull, load, save, inspect, rm and prune"
	prune     = "'shoal ps -a --filter status=exited -q' lists what has ended, 'shoal rm TASK...' removes it; " +
		"or use 'docker container prune'" + atSocket
)

// A Hint says what Shoal has instead of a command of Docker.
type Hint struct{ Docker, Instead string }

// Commands are Docker's commands that Shoal lacks, each with what there is instead. A noun alone stands for those of
// its verbs that have no line. Shoal's commands are in quotes. A test checks that they exist and that Docker's don't,
// so that a line goes when its feature comes.
var Commands = []Hint{
	{"swarm", "use 'shoal init', 'shoal join', 'shoal leave', 'shoal token', 'shoal ca' and 'shoal node ls'"},
	{"swarm init", "use 'shoal init'"},
	{"swarm join", "use 'shoal join'"},
	{"swarm leave", "use 'shoal leave'"},
	{"swarm join-token", "use 'shoal token show worker' (or manager), and 'shoal token rotate'"},
	{"swarm ca", "use 'shoal ca show' and 'shoal ca rotate'"},
	{"swarm unlock", "use 'shoal unlock'"},
	{"swarm unlock-key", "use 'shoal unlock-key', with --rotate for another"},
	{"swarm update", "use 'shoal cluster update'"},

	{"compose", "use 'shoal stack deploy' with the same file"},

	{"container", "what runs is a task: see 'shoal run', 'shoal exec', 'shoal ps', 'shoal logs', 'shoal stop' and 'shoal rm'"},
	{"container inspect", "use 'shoal inspect'"},
	{"container wait", "use 'shoal wait'"},
	{"container ls", "use 'shoal ps'"},
	{"container ps", "use 'shoal ps'"},
	{"container run", "use 'shoal run'"},
	{"container exec", "use 'shoal exec'"},
	{"container cp", "use 'shoal cp'"},
	{"container start", "use 'shoal start'"},
	{"container restart", "use 'shoal restart'"},
	{"container rename", "use 'shoal rename'"},
	{"container logs", "use 'shoal logs'"},
	{"container stop", "use 'shoal stop'"},
	{"container rm", "use 'shoal rm'"},
	{"container port", "use 'shoal port'"},
	{"container stats", "use 'shoal stats'"},
	{"container kill", "use 'shoal kill'"},
	{"container top", "use 'shoal top'"},
	{"container attach", "use 'shoal attach'"},
	{"container prune", prune},
	{"prune", prune},
	{"create", "'shoal run -d' makes a task and starts it, 'shoal svc create' makes a service; " +
		"or use 'docker create'" + atSocket},
	{"pause", "use 'docker pause'" + atSocket},
	{"unpause", "use 'docker unpause'" + atSocket},
	{"update", "'shoal svc update' changes a service; for a single task use 'docker update'" + atSocket},
	{"diff", "use 'docker diff'" + atSocket},
	{"commit", "use 'docker commit'" + atSocket},
	{"export", "use 'docker export'" + atSocket},

	{"build", otherTool},
	{"builder", otherTool},
	{"buildx", otherTool},
	{"push", "use 'docker push'" + atSocket},
	{"history", "use 'docker history'" + atSocket},
	{"tag", "use 'docker tag'" + atSocket},
	{"manifest", otherTool},
	{"trust", otherTool},
	{"scout", otherTool},
	{"search", otherTool},

	{"plugin", "no plugins can be installed: run a volume plugin as a program, with its socket in /run/docker/plugins"},
	{"checkpoint", "there are no checkpoints"},

	{"system", "use 'shoal info', 'shoal events' and 'shoal doctor'"},
	{"system info", "use 'shoal info'"},
	{"system events", "use 'shoal events'"},
	{"system prune", "use 'shoal net prune', 'shoal image prune' and 'shoal volume prune', " +
		"or 'docker system prune'" + atSocket},
	{"system df", "see 'shoal image ls' and 'shoal volume ls' of each node, or use 'docker system df'" + atSocket},
}

// plainVerbs are other spellings of Docker's verbs.
var plainVerbs = map[string]string{"list": "ls", "remove": "rm", "up": "deploy", "down": "rm"}

// ForCommand returns what there is instead of a command of Docker, or "" if the words are no such command. Verbs of
// tasks go with and without their noun.
func ForCommand(words []string) string {
	for i, w := range words {
		if plain := plainVerbs[w]; i > 0 && plain != "" {
			words = slices.Replace(slices.Clone(words), i, i+1, plain)
		}
	}
	keys := []string{strings.Join(words, " "), words[0]}
	if len(words) > 1 && words[0] == "container" {
		keys = slices.Insert(keys, 1, words[1])
	}
	for _, k := range keys {
		for _, d := range Commands {
			if d.Docker == k {
				return d.Instead
			}
		}
	}
	return ""
}

// Lists reports whether Commands has a line for exactly this command.
func Lists(command string) bool {
	return slices.ContainsFunc(Commands, func(h Hint) bool { return h.Docker == command })
}
