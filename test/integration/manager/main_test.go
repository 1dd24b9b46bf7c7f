package manager_test

import (
	"log/slog"
	"testing"

	"fairlead.dev/fairlead/internal/app"
)

func TestMain(m *testing.M) {
	app.SetGlobalLoggers(slog.New(slog.DiscardHandler))
	m.Run()
}
