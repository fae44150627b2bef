using System.IO.MemoryMappedFiles;
using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace ShardForge.Common;

/// <summary>The operating system's file system, as a thin layer over <see cref="RandomAccess"/>.</summary>
/// <remarks>
/// On Linux and macOS, directory entries become durable through an fsync of the directory. On Windows, a rename is durable when MoveFileEx
/// with MOVEFILE_WRITE_THROUGH returns, and a new file's name with the file's own flush. Windows documents no directory flush; NTFS accepts
/// one, so it is attempted. A deleted file may therefore reappear after a power failure, and code that reads a directory must tolerate
/// that.
/// <para>File contents are made durable with <c>fdatasync</c> on Linux, <c>F_FULLFSYNC</c> on macOS (where <c>fsync</c> leaves them in the
/// drive's cache) and <c>FlushFileBuffers</c> on Windows.</para>
/// </remarks>
internal sealed partial class PhysicalFileSystem : IFileSystem, IVolumes, IReadQueue
{
    public PhysicalFileSystem(FilePermissions permissions) => Permissions = permissions;

    /// <summary>The default instance, which creates files and directories that only their owner can access.</summary>
    public static PhysicalFileSystem Instance { get; } = new(FilePermissions.Private);

    public FilePermissions Permissions { get; }

    /// <summary>Whether batched reads use io_uring where it is available. Tests turn it off to run the reader threads.</summary>
    public bool UsesIoUring { get; init; } = true;

    /// <summary>Whether a file is one of the operating system that is read through the page cache.</summary>
    public static bool IsBuffered(IFile file) => file is PhysicalFile { Reader.IsDirect: false };

    public IFile Open(string path, FileOpenMode mode)
    {
        (FileMode fileMode, FileAccess access) = mode switch
        {
            FileOpenMode.Read => (FileMode.Open, FileAccess.Read),
            FileOpenMode.ReadWrite => (FileMode.Open, FileAccess.ReadWrite),
            FileOpenMode.CreateNew => (FileMode.CreateNew, FileAccess.ReadWrite),
            FileOpenMode.CreateOrTruncate => (FileMode.Create, FileAccess.ReadWrite),
            _ => throw new ArgumentOutOfRangeException(nameof(mode), mode, null),
        };
        if (SpareDescriptors.AreShort)
            throw Faults.NoDescriptors(path);

        // Only a FileStream can set the permissions of a file as it creates it.
        const FileShare Share = FileShare.ReadWrite | FileShare.Delete;
        try
        {
            if (fileMode != FileMode.Open)
                Permissions.Open(path, fileMode, Share).Dispose();
            return new PhysicalFile(path, File.OpenHandle(path, FileMode.Open, access, Share));
        }
        catch (IOException error)
        {
            SpareDescriptors.Note(error);
            throw;
        }
    }

    public IFile OpenDirect(string path)
    {
        PhysicalFile file = (PhysicalFile)Open(path, FileOpenMode.Read);
        file.Reader.TryBecomeDirect();
        return file;
    }

    public Task ReadAsync(ReadOnlyMemory<FileRead> reads, Memory<int> bytesRead)
    {
        QueuedReads queued = new(reads, bytesRead);
        (int Index, NativeFileReader File)[] parts = new (int, NativeFileReader)[queued.Count];
        int count = 0;
        for (int index = 0; index < queued.Count; index++)
        {
            if (queued[index].File is PhysicalFile { Reader: { MustGuess: false } reader })
                parts[count++] = (index, reader);
            else
                ReaderThreads.Start(queued, index);
        }

        Start(queued, parts.AsSpan(0, count));
        return queued.Task;
    }

    public void Start(QueuedReads reads, int index, IFile file)
    {
        if (file is PhysicalFile { Reader: { MustGuess: false } reader })
            Start(reads, [(index, reader)]);
        else
            ReaderThreads.Start(reads, index);
    }

    /// <summary>
    /// Opens a placeholder file descriptor on Unix. Returns null if descriptors have run out; any other error gives an invalid handle.
    /// </summary>
    internal static SafeFileHandle? TryTakeDescriptor() => Native.TryOpenNothing();

    public bool FileExists(string path) => File.Exists(path);

    public bool DirectoryExists(string path) => Directory.Exists(path);

    public void CreateDirectory(string path) => Permissions.CreateDirectory(path);

    public IReadOnlyList<string> ListFiles(string path) => Directory.Exists(path) ? Directory.GetFiles(path) : [];

    public IReadOnlyList<string> ListDirectories(string path) => Directory.Exists(path) ? Directory.GetDirectories(path) : [];

    public void Rename(string path, string newPath)
    {
        if (OperatingSystem.IsWindows())
            WindowsFiles.Move(path, newPath, replaces: true);
        else
            File.Move(path, newPath, overwrite: true);
    }

    public void RenameDirectory(string path, string newPath)
    {
        if (OperatingSystem.IsWindows())
            WindowsFiles.Move(path, newPath, replaces: false);
        else
            Directory.Move(path, newPath);
    }

    public void HardLink(string path, string newPath) => File.CreateHardLink(newPath, path);

    public void Delete(string path)
    {
        if (File.Exists(path))
            File.Delete(path);
    }

    public void DeleteDirectory(string path)
    {
        if (Directory.Exists(path))
            Directory.Delete(path, recursive: true);
    }

    public void FlushDirectory(string path)
    {
        if (OperatingSystem.IsWindows())
        {
            WindowsFiles.TryFlushDirectory(path);
            return;
        }

        using SafeFileHandle directory = Native.OpenDirectory(path);
        Native.Flush(directory, path);
    }

    public IDisposable? TryLock(string path)
    {
        try
        {
            return Permissions.Open(path, FileMode.OpenOrCreate, FileShare.None);
        }
        catch (IOException error) when (DiskErrors.IsInUse(error))
        {
            return null;
        }
    }

    public long GetFreeBytes(string path) => OperatingSystem.IsWindows()
        ? WindowsFiles.GetSpace(path).FreeBytes : new DriveInfo(System.IO.Path.GetFullPath(path)).AvailableFreeSpace;

    public long? GetTotalBytes(string directory) => OperatingSystem.IsWindows()
        ? WindowsFiles.GetSpace(directory).TotalBytes : new DriveInfo(System.IO.Path.GetFullPath(directory)).TotalSize;

    public VolumeTraits GetTraits(string directory)
    {
        // Mapping is unsafe if an overwrite can hit a full disk, so only volumes known to write in place qualify. Overlay file systems do
        // not, because they hide the underlying type.
        if (OperatingSystem.IsLinux())
            return new VolumeTraits(KeepsRoom: Native.WritesInPlace(directory), MapsAgree: true);

        // Compressed NTFS files can need new space too. A write that hits a full disk there is retried as on any other volume.
        return new VolumeTraits(KeepsRoom: OperatingSystem.IsWindows() && WindowsFiles.IsOnNtfs(directory), MapsAgree: false);
    }

    /// <summary>Flushes a file on macOS. Each function makes one system call, and returns its <c>errno</c> or 0.</summary>
    /// <remarks>
    /// Only a volume that lacks F_FULLFSYNC, such as an SMB or WebDAV share, gets an <c>fsync</c> instead. After an I/O error that would
    /// succeed, although the data is lost (R35).
    /// </remarks>
    internal static int FlushOnMac(Func<int> fullSync, Func<int> sync)
    {
        const int Interrupted = 4, Invalid = 22, NoTerminal = 25, NotSupported = 45;        // EINTR, EINVAL, ENOTTY, ENOTSUP
        int error;
        do
            error = fullSync();
        while (error == Interrupted);
        return error is Invalid or NoTerminal or NotSupported ? sync() : error;
    }

    private void Start(QueuedReads reads, ReadOnlySpan<(int Index, NativeFileReader File)> parts)
    {
        if (parts.IsEmpty || (UsesIoUring && IoUringReader.TryStart(reads, parts)))
            return;
        foreach ((int index, _) in parts)
            ReaderThreads.Start(reads, index);
    }

    private sealed class PhysicalFile(string path, SafeFileHandle handle) : IFile, INonBlockingFile, IAllocatingFile
    {
        private readonly Lock _gate = new();
        private readonly List<PhysicalRegion> _regions = [];

        public string Path => path;

        public long Length => RandomAccess.GetLength(handle);

        public NativeFileReader Reader => field ??= new NativeFileReader(handle);

        public int Read(Span<byte> buffer, long offset) => Reader.Read(buffer, offset);

        public bool TryReadNow(Span<byte> buffer, long offset) => Reader.TryReadNow(buffer, offset);

        public void DisableReadAhead() => LinuxCalls.AdviseRandom(handle);

        public void Write(ReadOnlySpan<byte> bytes, long offset) => RandomAccess.Write(handle, bytes, offset);

        public void SetLength(long bytes) => RandomAccess.SetLength(handle, bytes);

        public void TryAllocate(long bytes) => LinuxCalls.TryAllocate(handle, bytes);

        public void Preallocate(long bytes)
        {
            // Write zeros instead of only reserving space: an fsync of already written blocks changes no file-system metadata and costs a
            // third less. Write small pieces, because the kernel caches each write as one unit and a store into a map dirties the whole
            // unit (an fsync takes 80 us with 4 KiB pieces, 120 us with 16 KiB and 500 us with 256 KiB).
            byte[] zeros = new byte[4 * 1024];
            for (long offset = Length; offset < bytes; offset += zeros.Length)
                RandomAccess.Write(handle, zeros.AsSpan(0, (int)Math.Min(zeros.Length, bytes - offset)), offset);
        }

        public void Flush()
        {
            // On Linux an fsync of the file covers its maps. Elsewhere the maps must be flushed first.
            if (!OperatingSystem.IsLinux())
            {
                lock (_gate)
                    _regions.ForEach(static region => region.Flush());
            }

            Native.Flush(handle, path);
        }

        public IMappedRegion Map(long bytes)
        {
            PhysicalRegion region = new(this, path, handle, bytes);
            lock (_gate)
                _regions.Add(region);
            return region;
        }

        public void Forget(PhysicalRegion region)
        {
            lock (_gate)
                _regions.Remove(region);
        }

        public void Dispose() => handle.Dispose();
    }

    /// <summary>
    /// A memory map. On Unix it calls mmap directly, because MemoryMappedFile flushes to disk whenever a view is closed. On Windows it uses
    /// MemoryMappedFile.
    /// </summary>
    private sealed unsafe class PhysicalRegion : IMappedRegion
    {
        private readonly PhysicalFile _file;
        private readonly MemoryMappedFile? _map;
        private readonly MemoryMappedViewAccessor? _view;

        public PhysicalRegion(PhysicalFile file, string path, SafeFileHandle handle, long bytes)
        {
            _file = file;
            Length = bytes;
            if (RandomAccess.GetLength(handle) < bytes)
                throw new IOException($"Cannot map {bytes:N0} bytes of {path}: it has {RandomAccess.GetLength(handle):N0}.");
            if (!OperatingSystem.IsWindows())
            {
                Address = Native.Map(handle, path, bytes);
                return;
            }

            _map = MemoryMappedFile.CreateFromFile(
                handle, mapName: null, capacity: 0, MemoryMappedFileAccess.ReadWrite, HandleInheritability.None, leaveOpen: true);
            _view = _map.CreateViewAccessor(0, bytes, MemoryMappedFileAccess.ReadWrite);
            byte* address = null;
            _view.SafeMemoryMappedViewHandle.AcquirePointer(ref address);
            Address = (nint)address;
        }

        // A leaked map holds only address space; its bytes belong to the file.
        ~PhysicalRegion() => Unmap();

        public nint Address { get; private set; }

        public long Length { get; }

        public void Flush()
        {
            if (_view is not null)
                _view.Flush();
            else
                Native.FlushMap(Address, Length, _file.Path);
        }

        public void Dispose()
        {
            if (Address == 0)
                return;

            // Only Linux guarantees that a later fsync of the file covers stores through a map that has been unmapped.
            if (!OperatingSystem.IsLinux())
                Flush();
            _file.Forget(this);
            Unmap();
            GC.SuppressFinalize(this);
        }

        private void Unmap()
        {
            nint address = Address;
            Address = 0;
            if (address == 0)
                return;
            if (_view is null)
            {
                Native.Unmap(address, Length);
                return;
            }

            _view.SafeMemoryMappedViewHandle.ReleasePointer();
            _view.Dispose();
            _map!.Dispose();
        }
    }

    private static partial class Native
    {
        // O_RDONLY | O_CLOEXEC: a child process that is started at this moment must not inherit the handle.
        private static readonly int s_openToRead = OperatingSystem.IsLinux() ? 0x80000 : OperatingSystem.IsFreeBSD() ? 0x100000 : 0x1000000;
        private const int FullSync = 51;    // F_FULLFSYNC of macOS
        private const int ReadAndWrite = 3, Shared = 1;    // PROT_READ | PROT_WRITE, MAP_SHARED: the same on every Unix
        private const int LinuxSync = 4, OtherSync = 0x10;    // MS_SYNC

        [LibraryImport("libc", EntryPoint = "fcntl", SetLastError = true)]
        private static partial int Control(SafeFileHandle file, int command);

        [LibraryImport("libc", EntryPoint = "fsync", SetLastError = true)]
        private static partial int Sync(SafeFileHandle file);

        [LibraryImport("libc", EntryPoint = "statfs", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
        private static partial int GetVolume(string path, Span<nint> volume);

        [LibraryImport("libc", EntryPoint = "open", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
        private static partial int OpenFile(string path, int flags);

        [LibraryImport("libc", EntryPoint = "fdatasync", SetLastError = true)]
        private static partial int DataSync(SafeFileHandle file);

        [LibraryImport("libc", EntryPoint = "mmap", SetLastError = true)]
        private static partial nint Map(nint address, nuint bytes, int protection, int flags, SafeFileHandle file, long offset);

        [LibraryImport("libc", EntryPoint = "munmap")]
        private static partial int Unmap(nint address, nuint bytes);

        [LibraryImport("libc", EntryPoint = "msync", SetLastError = true)]
        private static partial int SyncMap(nint address, nuint bytes, int flags);

        /// <summary>Whether <c>statfs</c> reports a file system that overwrites in place: ext2 to ext4, XFS, JFS, tmpfs or ramfs.</summary>
        public static bool WritesInPlace(string directory)
        {
            Span<nint> volume = stackalloc nint[64];        // more than any statfs has; its first field is the type
            return GetVolume(directory, volume) == 0
                && (uint)volume[0] is 0xEF53 or 0x5846_5342 or 0x3153_464A or 0x0102_1994 or 0x8584_58F6;
        }

        public static nint Map(SafeFileHandle file, string path, long bytes)
        {
            nint address = Map(0, (nuint)bytes, ReadAndWrite, Shared, file, 0);
            if (address == -1)
                throw new IOException(
                    $"Cannot map {bytes:N0} bytes of {path}: {Marshal.GetLastPInvokeErrorMessage()}.", Marshal.GetLastPInvokeError());
            return address;
        }

        // munmap fails only for invalid arguments, so the result is ignored.
        public static void Unmap(nint address, long bytes) => _ = Unmap(address, (nuint)bytes);

        public static void FlushMap(nint address, long bytes, string path)
        {
            if (SyncMap(address, (nuint)bytes, OperatingSystem.IsLinux() ? LinuxSync : OtherSync) != 0)
                throw new FlushFailedException($"Flush of a map of {path} failed: {Marshal.GetLastPInvokeErrorMessage()}.");
        }

        public static SafeFileHandle OpenDirectory(string path)
        {
            int descriptor = OpenFile(path, s_openToRead);
            if (descriptor < 0)
                throw new IOException(
                    $"Cannot open the directory {path}: {Marshal.GetLastPInvokeErrorMessage()}.", Marshal.GetLastPInvokeError());
            return new SafeFileHandle(descriptor, ownsHandle: true);
        }

        public static SafeFileHandle? TryOpenNothing()
        {
            int descriptor = OpenFile("/dev/null", s_openToRead);
            return descriptor < 0 && Faults.IsLackOfDescriptors(Marshal.GetLastPInvokeError())
                ? null
                : new SafeFileHandle(descriptor, ownsHandle: true);
        }

        public static void Flush(SafeFileHandle file, string path)
        {
            // fdatasync also persists the length but skips timestamps. RandomAccess.FlushToDisk is avoided on Unix because it swallows some
            // errors.
            if (OperatingSystem.IsWindows())
                FlushOnWindows(file, path);
            else if ((OperatingSystem.IsMacOS() ? FullFlush(file) : ErrorOf(OperatingSystem.IsLinux() ? DataSync(file) : Sync(file)))
                is var error and not 0)
                throw new FlushFailedException($"Flush of {path} failed: {Marshal.GetPInvokeErrorMessage(error)}.");
        }

        private static int FullFlush(SafeFileHandle file) => FlushOnMac(() => ErrorOf(Control(file, FullSync)), () => ErrorOf(Sync(file)));

        private static int ErrorOf(int result) => result == -1 ? Marshal.GetLastPInvokeError() : 0;

        private static void FlushOnWindows(SafeFileHandle file, string path)
        {
            try
            {
                RandomAccess.FlushToDisk(file);
            }
            catch (IOException error)
            {
                throw new FlushFailedException($"Flush of {path} failed: {error.Message}", error);
            }
        }
    }
}
