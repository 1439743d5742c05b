package main

import (
	"context"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	volumeBytes = 16 << 30
	queueDepth  = 32
	// Providers count a longer transfer as several requests.
	requestBytesMax = 256 << 10
)

// An image is the content of a volume, in memory. Like network block storage, it has no volatile cache, so a flush is free.
type image struct {
	fs.Inode
	throttle throttle
	content  []byte
}

func (*image) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, volumeBytes
	return fs.OK
}

func (*image) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, 0, fs.OK
}

func (*image) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	return syscall.ENOSYS // the kernel then reports success, and stops asking
}

func (i *image) Read(_ context.Context, _ fs.FileHandle, buffer []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	data := i.content[min(offset, volumeBytes):min(offset+int64(len(buffer)), volumeBytes)]
	sleepUntil(i.throttle.admit(len(data)))
	return fuse.ReadResultData(data), fs.OK
}

func (i *image) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	if offset+int64(len(data)) > volumeBytes {
		return 0, syscall.ENOSPC
	}
	due := i.throttle.admit(len(data))
	copy(i.content[offset:], data)
	sleepUntil(due)
	return uint32(len(data)), fs.OK
}

// mountVolume shows the file `image` in a directory, for a loop device with direct I/O. It needs root.
func mountVolume(directory string, limits limits) error {
	private := syscall.MAP_PRIVATE | syscall.MAP_ANON | syscall.MAP_NORESERVE
	content, err := syscall.Mmap(-1, 0, volumeBytes, syscall.PROT_READ|syscall.PROT_WRITE, private)
	if err != nil {
		return err
	}
	root := &fs.Inode{}
	_, err = fs.Mount(directory, root, &fs.Options{
		DirectMountStrict: true,
		MaxBackground:     queueDepth,
		MaxWrite:          requestBytesMax,
		DisableXAttrs:     true,
		DisableSplice:     true,
		ExtraCapabilities: fuse.CAP_ASYNC_DIO,
		AttrTimeout:       new(time.Hour),
		OnAdd: func(ctx context.Context) {
			file := &image{throttle: throttle{limits: limits}, content: content}
			root.AddChild("image", root.NewPersistentInode(ctx, file, fs.StableAttr{Mode: fuse.S_IFREG}), false)
		},
	})
	return err
}
