package api

import (
	"net/http"
	"strings"
)

const noBuild = "build in a container: 'docker buildx create --name shoal --driver docker-container', then " +
	"'docker buildx build --builder shoal --load'. Or build on another engine, and run 'docker -H ENGINE save IMAGE | docker load'"

const noPlugins = "managed plugins can't be installed: run a volume plugin as a program that listens in " +
	"/run/docker/plugins"

// routes are all that is answered. What Docker has beyond them is answered by 501, and says
// what there is instead.
func (s *Server) routes() map[string]handler {
	m, changing := s.managers, s.changing
	out := map[string]handler{
		"/_ping":       s.ping,
		"GET /version": s.versionInfo,
		"GET /info":    s.systemInfo,

		"GET /services":               m(s.serviceList),
		"POST /services/create":       m(s.serviceCreate),
		"GET /services/{ref}":         m(s.serviceInspect),
		"POST /services/{ref}/update": m(s.serviceUpdate),
		"DELETE /services/{ref}":      m(s.serviceRemove),
		"GET /services/{ref}/logs":    m(s.serviceLogs),
		"GET /tasks":                  m(s.taskList),
		"GET /tasks/{ref}":            m(s.taskInspect),
		"GET /tasks/{ref}/logs":       m(s.taskLogs),
		"GET /nodes":                  m(s.nodeList),
		"GET /nodes/{ref}":            m(s.nodeInspect),
		"POST /nodes/{ref}/update":    m(s.nodeUpdate),
		"DELETE /nodes/{ref}":         m(s.nodeRemove),

		"GET /networks":                   s.networkList,
		"POST /networks/create":           s.networkCreate,
		"POST /networks/prune":            s.networkPrune,
		"GET /networks/{ref}":             s.networkInspect,
		"DELETE /networks/{ref}":          s.networkRemove,
		"POST /networks/{ref}/connect":    changing("connect", s.networkConnect),
		"POST /networks/{ref}/disconnect": changing("disconnect", s.networkDisconnect),

		"GET /swarm":              m(s.swarmInspect),
		"POST /swarm/init":        outlasting(s.handle(s.swarmInit)),
		"POST /swarm/join":        outlasting(s.handle(s.swarmJoin)),
		"POST /swarm/leave":       s.swarmLeave,
		"POST /swarm/update":      m(s.swarmUpdate),
		"GET /swarm/unlockkey":    m(s.swarmUnlockKey),
		"POST /swarm/unlock":      s.swarmUnlock,
		"GET /events":             s.events,
		"GET /containers/json":    s.containerList,
		"POST /containers/create": s.containerCreate,
		"POST /containers/prune":  s.containerPrune,

		"GET /containers/{ref}/json":     s.containerInspect,
		"GET /containers/{ref}/logs":     s.containerLogs,
		"GET /containers/{ref}/top":      s.containerTop,
		"GET /containers/{ref}/stats":    s.containerStats,
		"GET /containers/{ref}/archive":  s.archive, // and HEAD
		"PUT /containers/{ref}/archive":  changing("copy", s.archive),
		"POST /containers/{ref}/stop":    changing("stop", s.containerStop),
		"POST /containers/{ref}/kill":    changing("kill", s.containerKill),
		"POST /containers/{ref}/start":   changing("start", s.containerStart),
		"POST /containers/{ref}/restart": changing("restart", s.containerRestart),
		"POST /containers/{ref}/rename":  changing("rename", s.containerRename),
		"POST /containers/{ref}/wait":    s.containerWait,
		"DELETE /containers/{ref...}":    changing("remove", s.containerRemove),
		"POST /containers/{ref}/exec":    s.execCreate,
		"POST /exec/{id}/start":          s.execStart,
		"POST /exec/{id}/resize":         s.execResize,
		"GET /exec/{id}/json":            s.execInspect,

		"GET /images/json":            s.imageList,
		"POST /images/create":         s.imagePull,
		"GET /images/{name...}":       s.imageInspect, // NAME/json: names have slashes
		"DELETE /images/{name...}":    s.imageRemove,
		"POST /images/prune":          s.imagePrune,
		"POST /images/load":           s.imageLoad,
		"GET /images/get":             s.imageSave,
		"GET /images/search":          lacking("search on the registry's site"),
		"POST /images/{name...}":      s.imageTag, // NAME/tag
		"GET /distribution/{name...}": s.distribution,

		"GET /volumes":           s.volumeList,
		"POST /volumes/create":   s.volumeCreate,
		"GET /volumes/{name}":    s.volumeInspect,
		"DELETE /volumes/{name}": s.volumeRemove,
		"POST /volumes/prune":    s.volumePrune,
		"GET /system/df":         s.diskUsage,

		"POST /containers/{ref}/attach":   s.attach,
		"POST /containers/{ref}/resize":   s.containerResize,
		"POST /containers/{ref}/pause":    changing("pause", s.containerPause),
		"POST /containers/{ref}/unpause":  changing("unpause", s.containerUnpause),
		"POST /containers/{ref}/update":   changing("update", s.containerUpdate),
		"GET /containers/{ref}/changes":   s.containerChanges,
		"GET /containers/{ref}/export":    s.containerExport,
		"POST /commit":                    s.commit,
		"POST /build":                     lacking(noBuild),
		"POST /build/prune":               nothingBuilt,
		"POST /session":                   lacking(noBuild),
		"POST /auth":                      s.login,
		"GET /containers/{ref}/attach/ws": s.attachWebSocket,
		"GET /plugins":                    noneInstalled,
		"GET /plugins/privileges":         lacking(noPlugins),
		"GET /plugins/{rest...}":          notInstalled,
		"/plugins/{rest...}":              lacking(noPlugins),
		"/":                               notFound,
	}
	for _, k := range []blobKind{secrets, configs} {
		out["GET /"+k.path] = m(s.blobList(k))
		out["POST /"+k.path+"/create"] = m(s.blobCreate(k))
		out["GET /"+k.path+"/{ref}"] = m(s.blobInspect(k))
		out["POST /"+k.path+"/{ref}/update"] = m(s.blobUpdate(k))
		out["DELETE /"+k.path+"/{ref}"] = m(s.blobRemove(k))
	}
	return out
}

func notFound(http.ResponseWriter, *http.Request) error {
	return status(http.StatusNotFound, "page not found")
}

// nothingBuilt answers who clears the cache of builds, as 'docker system prune' does at its
// end: there is none.
func nothingBuilt(w http.ResponseWriter, _ *http.Request) error {
	return ok(w, map[string]any{"CachesDeleted": []string{}, "SpaceReclaimed": 0})
}

// noneInstalled lists the managed plugins. Docker doesn't list those that run as programs, either.
func noneInstalled(w http.ResponseWriter, _ *http.Request) error { return ok(w, []any{}) }

func notInstalled(_ http.ResponseWriter, r *http.Request) error {
	return status(http.StatusNotFound, "plugin %q not found", strings.TrimSuffix(r.PathValue("rest"), "/json"))
}
