package access

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/spec"
)

// Call is what users may do with one call of the API.
type Call struct {
	// Role is the least one that may make it; empty: no user may. The role deploy may make its calls only for its
	// own stacks.
	Role    string
	Action  string // in the audit log
	Audited bool   // it is recorded also if it isn't refused
}

const (
	view   = spec.RoleView
	deploy = spec.RoleDeploy
	admin  = spec.RoleAdmin
	nobody = ""
)

// byAgents is a call that only agents make.
var byAgents = Call{nobody, "agent call", false}

// calls has every call of the API. No user may make one that is missing, and TestEveryCall fails.
var calls = map[string]Call{
	"Control/ListNetworks":      {view, "network ls", false},
	"Control/ListAddresses":     {view, "address ls", false},
	"Control/ListServices":      {view, "service ls", false},
	"Control/ListTasks":         {view, "task ls", false},
	"Control/ListBlobs":         {view, "ls", false},
	"Control/ListVolumes":       {view, "volume ls", false},
	"Control/ListRoutes":        {view, "route ls", false},
	"Control/ShowProxy":         {view, "route config", false},
	"Control/ShowRouteCA":       {view, "route ca", false},
	"Control/ListNodes":         {view, "node ls", false},
	"Control/Events":            {view, "events", false},
	"Control/Watch":             {view, "watch", false},
	"Control/ShowCluster":       {view, "cluster show", false},
	"Control/ShowCA":            {view, "ca show", false},
	"Control/ShowLogin":         {view, "login show", false},
	"Control/RenewLogin":        {view, "login renew", true},
	"Control/ShowPageToken":     {view, "token personal", true},
	"Control/ListAudit":         {view, "audit", false},
	"Control/CreateNetwork":     {deploy, "network create", true},
	"Control/RemoveNetwork":     {deploy, "network remove", true},
	"Control/ConnectNetwork":    {deploy, "network connect", true},
	"Control/DisconnectNetwork": {deploy, "network disconnect", true},
	"Control/CreateService":     {deploy, "service create", true},
	"Control/UpdateService":     {deploy, "service update", true},
	"Control/RemoveService":     {deploy, "service remove", true},
	"Control/StopTask":          {deploy, "task stop", true},
	"Control/CreateBlob":        {deploy, "create", true},
	"Control/UpdateBlob":        {deploy, "update", true},
	"Control/ReplaceBlob":       {deploy, "update", true},
	"Control/RemoveBlob":        {deploy, "remove", true},
	"Control/MoveVolume":        {deploy, "volume move", true},
	"Control/CheckChanges":      {deploy, "stack deploy", false},
	"Control/FindImage":         {deploy, "image spread", false},
	"Control/CreateAddress":     {admin, "address create", true},
	"Control/UpdateAddress":     {admin, "address update", true},
	"Control/MoveAddress":       {admin, "address move", true},
	"Control/RemoveAddress":     {admin, "address remove", true},
	"Control/CreateTask":        {admin, "task create", true},
	"Control/StartTask":         {admin, "task start", true},
	"Control/RenameTask":        {admin, "task rename", true},
	"Control/UpdateTask":        {admin, "task update", true},
	"Control/RenewRoute":        {admin, "route renew", true},
	"Control/UpdateProxy":       {admin, "route config", true},
	"Control/UpdateNode":        {admin, "node update", true},
	"Control/RemoveNode":        {admin, "node remove", true},
	"Control/UpdateCluster":     {admin, "cluster update", true},
	"Control/ShowToken":         {admin, "token show", true},
	"Control/RotateToken":       {admin, "token rotate", true},
	"Control/RotateCA":          {admin, "ca rotate", true},
	"Control/RotateEncryption":  {admin, "network rotate-keys", true},
	"Control/UnlockKey":         {admin, "unlock-key", true},
	"Control/SaveSnapshot":      {admin, "snapshot save", true},
	"Control/CreateUser":        {admin, "user create", true},
	"Control/UpdateUser":        {admin, "user update", true},
	"Control/RemoveUser":        {admin, "user remove", true},
	"Control/ListUsers":         {admin, "user ls", false},
	"Control/AcceptInvitation":  {nobody, "login", true},
	"Control/JoinNode":          {nobody, "node join", true},
	"Control/LeaveNode":         {nobody, "node leave", true},
	"Control/ChangeOwnTask":     {nobody, "task change", true},

	"Node/ImageList":     {view, "image ls", false},
	"Node/ImageInspect":  {view, "image inspect", false},
	"Node/VolumeList":    {view, "volume ls", false},
	"Node/Tasks":         {view, "task ls", false},
	"Node/LocalTasks":    {view, "task ls", false},
	"Node/LocalEvents":   {view, "events", false},
	"Node/Stats":         {view, "stats", false},
	"Node/Kernel":        {view, "inspect", false},
	"Node/Trace":         {view, "trace", false},
	"Node/Probe":         {view, "trace", false},
	"Node/Flows":         {view, "flows", false},
	"Node/Requests":      {view, "stats", false},
	"Node/RouteStats":    {view, "stats", false},
	"Node/Examine":       {view, "doctor", false},
	"Node/Wait":          {view, "wait", false},
	"Node/ImageResolve":  {deploy, "image resolve", false},
	"Node/RegistryLogin": {deploy, "registry login", false},
	"Node/ImagePull":     {deploy, "image pull", true},
	"Node/ImagePush":     {deploy, "image push", true},
	"Node/ImageRemove":   {deploy, "image remove", true},
	"Node/ImageLoad":     {deploy, "image load", true},
	"Node/ImageTag":      {deploy, "image tag", true},
	"Node/ImageSave":     {deploy, "image save", true},
	"Node/ImageFetch":    {deploy, "image fetch", true},
	"Node/VolumeCreate":  {deploy, "volume create", true},
	"Node/VolumeRemove":  {deploy, "volume remove", true},
	"Node/VolumeExport":  {deploy, "volume export", true},
	"Node/VolumeImport":  {deploy, "volume import", true},
	"Node/Exec":          {deploy, "exec", true},
	"Node/Signal":        {deploy, "signal", false},
	"Node/Copy":          {deploy, "cp", true},
	"Node/Forward":       {deploy, "port-forward", true},
	"Node/Logs":          {deploy, "logs", false},
	"Node/Kill":          {deploy, "task kill", true},
	"Node/Pause":         {deploy, "task pause", true},
	"Node/Changes":       {deploy, "diff", false},
	"Node/Export":        {deploy, "task export", true},
	"Node/RecordEvent":   {deploy, "event", false},
	"Node/Top":           {deploy, "top", false},
	"Node/ImagePrune":    {admin, "image prune", true},
	"Node/VolumeKeep":    {admin, "volume keep", false},
	"Node/Limit":         {admin, "task limit", true},
	"Node/Commit":        {admin, "task commit", true},

	"Local/Info":            {view, "info", false},
	"Local/Doctor":          {view, "doctor", false},
	"Local/Init":            {nobody, "init", true},
	"Local/Join":            {nobody, "join", false},
	"Local/Leave":           {nobody, "leave", false},
	"Local/Unlock":          {nobody, "unlock", true},
	"Local/RestoreSnapshot": {nobody, "snapshot restore", true},

	"Control/RenewCertificate":  byAgents,
	"Control/AdmitManager":      byAgents,
	"Control/Assignments":       byAgents,
	"Control/Report":            byAgents,
	"Control/CheckEndpoints":    byAgents,
	"Control/SyncVolumes":       byAgents,
	"Control/TaskBlobs":         byAgents,
	"Control/ProxyCertificates": byAgents,
	"Control/ProxyChallenges":   byAgents,
	"Control/ListAttachable":    byAgents,
	"Control/ListAttached":      byAgents,
	"Control/ChangeAttached":    byAgents,
	"Control/OfferAddress":      byAgents,
	"Control/CheckPageToken":    byAgents,
	"Control/RecordAudit":       byAgents,
	"Control/Authorize":         byAgents,
	"Control/ReadView":          byAgents,
	"Node/ImageRead":            byAgents,
	"Node/VolumeRead":           byAgents,
}

// CallOf returns the call at a path.
func CallOf(procedure string) Call {
	if c, ok := calls[strings.TrimPrefix(procedure, "/shoal.v1.")]; ok {
		return c
	}
	return Call{nobody, "unknown call", false}
}

// Refusal returns the error for a call that a user may not make.
func Refusal(format string, args ...any) error {
	err := connect.NewError(connect.CodePermissionDenied, fmt.Errorf(format, args...))
	err.Meta().Set(refusedHeader, "1")
	return err
}

const refusedHeader = "Shoal-Refused"

// IsRefusal reports whether an error comes from Refusal. Older managers use the same code for calls that they don't know.
func IsRefusal(err error) bool {
	wire, ok := errors.AsType[*connect.Error](err)
	return ok && wire.Meta().Get(refusedHeader) != ""
}

// Admit returns an error unless the user's role may make a call. action names the call in that error.
func (c Call) Admit(u spec.User, action string) error {
	switch action = cmp.Or(action, c.Action); {
	case u.HasRole(c.Role):
		return nil
	case c.Role == nobody:
		return Refusal("user %s may not do that (%s): it needs the socket of a node, so run it there or through an "+
			"ssh:// context", u.Name, action)
	}
	return Refusal("user %s may not do that (%s): it needs the role %s, and %[1]s has the role %[4]s",
		u.Name, action, c.Role, u.Role)
}
