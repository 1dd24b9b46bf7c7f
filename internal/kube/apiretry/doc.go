// Package apiretry provides client transports that handle an unreachable or overloaded API server.
//
// [WithReconnect] retries lists and watches at short intervals. Without it, client-go's informers
// back off for up to 30 seconds, which is not configurable, and stay stale long after an outage
// ends.
//
// [WithRetryAfter] delays requests as the API server's Retry-After header demands.
//
// [WithRetries] repeats all requests of a command-line program, and [Do] repeats a step that no work
// queue runs again. [IsTemporary] decides for both.
package apiretry
