using System.IO.MemoryMappedFiles;
using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace ShardForge.Common;

/// <summary>The real files: thin over <see cref="RandomAccess"/>.</summary>
/// <remarks>How names become durable, by what the platforms document:
/// <code>
/// Linux, macOS  a flush of the directory
/// Windows       a rename is on the disk when MoveFileEx with MOVEFILE_WRITE_THROUGH returns; a new file's name with the file's own flush. For a directory no flush is documented: NTFS takes
///               one, which is tried. So a removed name may come back after a power cut, and who reads a directory must not be misled by a file that was there before
/// </code>
/// The bytes of a file: <c>fdatasync</c> on Linux; <c>F_FULLFSYNC</c> on macOS, where <c>fsync</c> leaves them in the disk's own cache;
/// <c>FlushFileBuffers</c> on Windows.</remarks>
internal sealed partial class PhysicalFileSystem : IFileSystem, IVolumes
{
    public PhysicalFileSystem(FilePermissions permissions) => Permissions = permissions;

    /// <summary>What it creates is private to the user.</summary>
    public static PhysicalFileSystem Instance { get; } = new(FilePermissions.Private);

    public FilePermissions Permissions { get; }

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

        // Only a stream can be given the permissions of a file that it creates.
        const FileShare Share = FileShare.ReadWrite | FileShare.Delete;
        if (fileMode != FileMode.Open)
            Permissions.Open(path, fileMode, Share).Dispose();
        return new PhysicalFile(path, File.OpenHandle(path, FileMode.Open, access, Share));
    }

    /// <summary>
    /// Takes a file descriptor that stands for nothing, on Unix. Null: there is none. Any other error gives an empty handle, so that it is
    /// not taken for a lack.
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
            Native.Move(path, newPath, replaces: true);
        else
            File.Move(path, newPath, overwrite: true);
    }

    public void RenameDirectory(string path, string newPath)
    {
        if (OperatingSystem.IsWindows())
            Native.Move(path, newPath, replaces: false);
        else
            Directory.Move(path, newPath);
    }

    public void HardLink(string path, string newPath)
    {
        if (OperatingSystem.IsWindows())
        {
            if (!Native.CreateHardLink(newPath, path, 0))
                throw new IOException($"Cannot link {path} to {newPath}: error {Marshal.GetLastPInvokeError()}.");
        }
        else if (Native.Link(path, newPath) != 0)
        {
            throw new IOException(
                $"Cannot link {path} to {newPath}: {Marshal.GetLastPInvokeErrorMessage()}.", Marshal.GetLastPInvokeError());
        }
    }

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
            Native.TryFlushDirectory(path);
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

    public long GetFreeBytes(string path) => new DriveInfo(System.IO.Path.GetFullPath(path)).AvailableFreeSpace;

    public VolumeTraits GetTraits(string directory)
    {
        // A map of a file that may run out of room is never safe, so a volume that is not known to write in place counts as one that does
        // not: overlays among them, which hide what is below.
        if (OperatingSystem.IsLinux())
            return new VolumeTraits(KeepsRoom: Native.WritesInPlace(directory), MapsAgree: true);

        // Compressed files of NTFS move, too; a write that meets a full disk there is tried again as on any other volume.
        return new VolumeTraits(
            KeepsRoom: OperatingSystem.IsWindows() && new DriveInfo(System.IO.Path.GetFullPath(directory)).DriveFormat == "NTFS",
            MapsAgree: false);
    }

    private sealed class PhysicalFile(string path, SafeFileHandle handle) : IFile
    {
        private readonly Lock _gate = new();
        private readonly List<PhysicalRegion> _regions = [];

        public string Path => path;

        public long Length => RandomAccess.GetLength(handle);

        public int Read(Span<byte> buffer, long offset)
        {
            int total = 0;
            while (total < buffer.Length)
            {
                int read = RandomAccess.Read(handle, buffer[total..], offset + total);
                if (read == 0)
                    break;
                total += read;
            }

            return total;
        }

        public void Write(ReadOnlySpan<byte> bytes, long offset) => RandomAccess.Write(handle, bytes, offset);

        public void SetLength(long bytes) => RandomAccess.SetLength(handle, bytes);

        public void Preallocate(long bytes)
        {
            // Zeros are written, not only reserved: a flush into written blocks changes no file-system metadata and costs two thirds.
            // In small pieces: the kernel keeps what one call wrote as one unit of its cache; it counts all of a unit as written for each
            // byte that is changed in it, and a store into a map makes all of it dirty (4 KiB: a flush of 80 us; 16 KiB: 120; 256 KiB:
            // 500).
            byte[] zeros = new byte[4 * 1024];
            for (long offset = Length; offset < bytes; offset += zeros.Length)
                RandomAccess.Write(handle, zeros.AsSpan(0, (int)Math.Min(zeros.Length, bytes - offset)), offset);
        }

        public void Flush()
        {
            // On Linux a flush of the file covers its maps; elsewhere they have one of their own, and it comes first.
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
    /// A map by the system's own call: the framework's flushes to the disk whenever one is closed. On Windows, where there is another call,
    /// that is what there is.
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

        // Whoever forgets a map keeps the address space, not more: the bytes are the file's.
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

            // What is unmapped must still be covered by a later flush of the file; only Linux promises that.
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
        private const uint MoveReplaces = 1, MoveWritesThrough = 8;    // MOVEFILE_REPLACE_EXISTING, MOVEFILE_WRITE_THROUGH
        private const int ReadAndWrite = 3, Shared = 1;    // PROT_READ | PROT_WRITE, MAP_SHARED: the same on every Unix
        private const int LinuxSync = 4, OtherSync = 0x10;    // MS_SYNC

        [LibraryImport("libc", EntryPoint = "link", SetLastError = true, StringMarshalling = StringMarshalling.Utf8)]
        public static partial int Link(string path, string newPath);

        [LibraryImport("kernel32", EntryPoint = "CreateHardLinkW", SetLastError = true, StringMarshalling = StringMarshalling.Utf16)]
        [return: MarshalAs(UnmanagedType.Bool)]
        public static partial bool CreateHardLink(string newPath, string path, nint securityAttributes);

        [LibraryImport("kernel32", EntryPoint = "MoveFileExW", SetLastError = true, StringMarshalling = StringMarshalling.Utf16)]
        [return: MarshalAs(UnmanagedType.Bool)]
        private static partial bool MoveFile(string path, string newPath, uint flags);

        [LibraryImport("kernel32", EntryPoint = "CreateFileW", SetLastError = true, StringMarshalling = StringMarshalling.Utf16)]
        private static partial SafeFileHandle CreateFile(
            string path, uint access, uint share, nint security, uint disposition, uint flags, nint template);

        [LibraryImport("kernel32", EntryPoint = "FlushFileBuffers", SetLastError = true)]
        [return: MarshalAs(UnmanagedType.Bool)]
        private static partial bool FlushFile(SafeFileHandle file);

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

        /// <summary>Durable when it returns.</summary>
        public static void Move(string path, string newPath, bool replaces)
        {
            if (MoveFile(
                System.IO.Path.GetFullPath(path), System.IO.Path.GetFullPath(newPath), MoveWritesThrough | (replaces ? MoveReplaces : 0)))
                return;
            int error = Marshal.GetLastPInvokeError();
            string message = $"Cannot rename {path} to {newPath}: {Marshal.GetPInvokeErrorMessage(error)}";
            const int FileNotFound = 2, AccessDenied = 5;
            throw error switch
            {
                FileNotFound => new FileNotFoundException(message, path),
                AccessDenied => new UnauthorizedAccessException(message),
                _ => new IOException(message, unchecked((int)0x80070000) | error),
            };
        }

        public static void TryFlushDirectory(string path)
        {
            const uint Write = 0x4000_0000, ShareAll = 7, OpenExisting = 3, BackupSemantics = 0x0200_0000;
            using SafeFileHandle directory = CreateFile(
                System.IO.Path.GetFullPath(path), Write, ShareAll, 0, OpenExisting, BackupSemantics, 0);
            if (!directory.IsInvalid)
                FlushFile(directory);
        }

        /// <summary>By the volume's type, as <c>statfs</c> tells it: ext2 to ext4, XFS, JFS, and those in memory.</summary>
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

        // It fails for addresses that are no map, and these are.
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
            // fdatasync carries the length with it, and skips times; RandomAccess.FlushToDisk is fsync, or F_FULLFSYNC on macOS, and
            // swallows some errors.
            if (OperatingSystem.IsWindows())
                FlushOnWindows(file, path);
            else if (OperatingSystem.IsLinux() ? DataSync(file) != 0 : (!OperatingSystem.IsMacOS() || Control(file, FullSync) != 0)
                && Sync(file) != 0)
                throw new FlushFailedException($"Flush of {path} failed: {Marshal.GetLastPInvokeErrorMessage()}.");
        }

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
