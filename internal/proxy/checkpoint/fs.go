package checkpoint

import (
	"errors"
	"io"
	"os"
	"path/filepath"
)

// FS is the file system that holds a checkpoint. Its methods behave like those of package os.
type FS interface {
	OpenFile(name string, flag int) (File, error)
	ReadFile(name string) ([]byte, error)
	Size(name string) (int64, error)
	Rename(from, to string) error
	Remove(name string) error
	MkdirAll(dir string) error
	// SyncDir makes the directory's entries durable.
	SyncDir(dir string) error
}

// File is a file that is open for writing.
type File interface {
	io.WriteCloser
	Sync() error
}

// OS is the host's file system. Only the owner can access the files that it creates.
type OS struct{}

func (OS) OpenFile(name string, flag int) (File, error) { return os.OpenFile(name, flag, 0o600) }
func (OS) ReadFile(name string) ([]byte, error)         { return os.ReadFile(name) }
func (OS) Rename(from, to string) error                 { return os.Rename(from, to) }
func (OS) Remove(name string) error                     { return os.Remove(name) }
func (OS) MkdirAll(dir string) error                    { return os.MkdirAll(dir, 0o700) }

func (OS) Size(name string) (int64, error) {
	info, err := os.Stat(name)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (OS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// ReplaceFile atomically replaces the contents of a file.
func ReplaceFile(disk FS, path string, data []byte, durable Durability) error {
	out, err := disk.OpenFile(path+".new", os.O_CREATE|os.O_WRONLY|os.O_TRUNC)
	if err != nil {
		return err
	}
	if _, err = out.Write(data); err == nil && durable == Synced {
		err = out.Sync()
	}
	if err = errors.Join(err, out.Close()); err != nil {
		return err
	}
	if err := disk.Rename(path+".new", path); err != nil || durable == Buffered {
		return err
	}
	return disk.SyncDir(filepath.Dir(path))
}
