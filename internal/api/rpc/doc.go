// Package rpc has the clients and handlers of Shoal's API, with calls that take and return plain messages. They send
// the same bytes as those of package shoalv1connect, which is for other programs.
//
// Shoal doesn't use shoalv1connect, because its signatures have a connect.Request and a connect.Response for each
// call. Go compiles the methods of all these types again in every package that can reach them, which takes 2 s.
//
// Headers travel in the context: see [WithHeader] and [Incoming]. Interceptors get their message from [Message].
package rpc
