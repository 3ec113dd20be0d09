// Logs three lines with each handler of slog.
package main

import (
	"log/slog"
	"os"
)

func write(name string, log *slog.Logger) {
	log.Info("no ERROR so far #"+name+"-fine", "status", 200)
	log.Warn("#" + name + "-slow")
	log.Error("#"+name+"-failed", "status", 503)
}

func main() {
	write("plain", slog.Default())
	write("logfmt", slog.New(slog.NewTextHandler(os.Stderr, nil)))
	write("json", slog.New(slog.NewJSONHandler(os.Stdout, nil)))
}
