using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace ShardForge.Common;

/// <summary>The file operations on Windows that .NET lacks, or that it does not offer for UNC paths and mounted folders.</summary>
internal static partial class WindowsFiles
{
    private const int FileNotFound = 2, PathNotFound = 3, AccessDenied = 5, SharingViolation = 32;
    private const uint Delete = 0x1_0000, Write = 0x4000_0000, ShareAll = 7, OpenExisting = 3, BackupSemantics = 0x0200_0000;

    /// <summary>A path of this length needs the extended form. It is MAX_PATH, less the room for an 8.3 name in a directory.</summary>
    private const int LongPathCharacters = 248;

    /// <summary>The pauses between the tries of a rename double from 1 ms, and add up to about a second.</summary>
    private const int MoveTries = 11;

    /// <summary>Returns the full path, in the extended form if it is too long for a process that has not opted in to long paths.</summary>
    public static string ToNative(string path) => Extend(Path.GetFullPath(path));

    /// <summary>Gives a long full path the prefix <c>\\?\</c>, or <c>\\?\UNC\</c> if it is on a share.</summary>
    public static string Extend(string fullPath) => fullPath switch
    {
        { Length: < LongPathCharacters } or ['\\', '\\', '?' or '.', '\\', ..] => fullPath,
        ['\\', '\\', .. string share] => $@"\\?\UNC\{share}",
        _ => $@"\\?\{fullPath}",
    };

    /// <summary>Whether Windows takes a file name for a device, such as <c>nul</c> or <c>com1.x</c>, or drops its last character.</summary>
    public static bool IsReserved(string name) => name.EndsWith('.') || name.Split('.')[0].ToUpperInvariant()
        is "CON" or "PRN" or "AUX" or "NUL" or ['C', 'O', 'M', >= '1' and <= '9'] or ['L', 'P', 'T', >= '1' and <= '9'];

    /// <summary>Durably renames a file or directory.</summary>
    /// <remarks>Virus scanners and indexers open new files for a moment, so a rename that is refused is tried again.</remarks>
    public static void Move(string path, string newPath, bool replaces)
    {
        const uint Replaces = 1, WritesThrough = 8;
        (string from, string to) = (ToNative(path), ToNative(newPath));
        for (int tries = 1; !MoveFile(from, to, WritesThrough | (replaces ? Replaces : 0)); tries++)
        {
            int error = Marshal.GetLastPInvokeError();
            if (error == AccessDenied && replaces && TryReplaceOpenFile(from, to))
                return;
            if (error is not (AccessDenied or SharingViolation) || tries == MoveTries)
                throw ErrorOf(error, $"Cannot rename {path} to {newPath}", path);
            Thread.Sleep(1 << (tries - 1));
        }
    }

    public static void TryFlushDirectory(string path)
    {
        using SafeFileHandle directory = CreateFile(ToNative(path), Write, ShareAll, 0, OpenExisting, BackupSemantics, 0);
        if (!directory.IsInvalid)
            FlushFile(directory);
    }

    /// <summary>Measures the volume of a path, which may be a share or be mounted in a folder.</summary>
    public static (long FreeBytes, long TotalBytes) GetSpace(string path)
    {
        string directory = Path.GetFullPath(path);
        while (!Directory.Exists(directory) && Path.GetDirectoryName(directory) is { } parent)
            directory = parent;

        // A UNC name must end with a backslash.
        return GetSpace(Extend($"{directory.TrimEnd('\\')}\\"), out long free, out long total, out _) ? (free, total)
            : throw ErrorOf(Marshal.GetLastPInvokeError(), $"Cannot measure the volume of {path}", path);
    }

    /// <summary>Whether a directory is on a local NTFS volume. A share calls itself NTFS whatever the server has.</summary>
    public static unsafe bool IsOnNtfs(string path)
    {
        const int NameCharacters = 261;
        char* name = stackalloc char[NameCharacters];
        using SafeFileHandle directory = CreateFile(ToNative(path), access: 0, ShareAll, 0, OpenExisting, BackupSemantics, 0);
        return Path.GetFullPath(path) is [_, ':', ..] or ['\\', '\\', '?', '\\', _, ':', ..] && !directory.IsInvalid
            && GetVolume(directory, null, 0, null, null, null, name, NameCharacters) && new string(name) == "NTFS";
    }

    /// <summary>Renames with POSIX semantics, which NTFS has since Windows 10. MoveFileEx never replaces a file that is open.</summary>
    private static unsafe bool TryReplaceOpenFile(string from, string to)
    {
        const int FileRenameInfoEx = 22;
        const uint ReplacesWithPosixSemantics = 3;
        using SafeFileHandle file = CreateFile(from, Delete | Write, ShareAll, 0, OpenExisting, 0, 0);
        byte[] buffer = new byte[sizeof(RenameInfo) + (sizeof(char) * to.Length)];
        fixed (byte* bytes = buffer)
        {
            RenameInfo* info = (RenameInfo*)bytes;
            (info->Flags, info->NameBytes) = (ReplacesWithPosixSemantics, sizeof(char) * to.Length);
            to.CopyTo(new Span<char>(&info->Name, to.Length));
            if (file.IsInvalid || !SetInformation(file, FileRenameInfoEx, info, buffer.Length))
                return false;
        }

        return FlushFile(file) ? true : throw new FlushFailedException($"Flush of {to} failed: {Marshal.GetLastPInvokeErrorMessage()}");
    }

    private static int ResultOf(int error) => unchecked((int)0x80070000) | error;

    private static Exception ErrorOf(int error, string what, string path) => $"{what}: {Marshal.GetPInvokeErrorMessage(error)}" is var text
        && error == FileNotFound ? new FileNotFoundException(text, path)
        : error == PathNotFound ? new DirectoryNotFoundException(text)
        : error == AccessDenied ? new UnauthorizedAccessException(text) : new IOException(text, ResultOf(error));

    [LibraryImport("kernel32", EntryPoint = "MoveFileExW", SetLastError = true, StringMarshalling = StringMarshalling.Utf16)]
    [return: MarshalAs(UnmanagedType.Bool)]
    private static partial bool MoveFile(string path, string newPath, uint flags);

    [LibraryImport("kernel32", EntryPoint = "CreateFileW", SetLastError = true, StringMarshalling = StringMarshalling.Utf16)]
    private static partial SafeFileHandle CreateFile(
        string path, uint access, uint share, nint security, uint disposition, uint flags, nint template);

    [LibraryImport("kernel32", EntryPoint = "FlushFileBuffers", SetLastError = true)]
    [return: MarshalAs(UnmanagedType.Bool)]
    private static partial bool FlushFile(SafeFileHandle file);

    [LibraryImport("kernel32", EntryPoint = "SetFileInformationByHandle", SetLastError = true)]
    [return: MarshalAs(UnmanagedType.Bool)]
    private static unsafe partial bool SetInformation(SafeFileHandle file, int kind, RenameInfo* information, int bytes);

    [LibraryImport("kernel32", EntryPoint = "GetDiskFreeSpaceExW", SetLastError = true, StringMarshalling = StringMarshalling.Utf16)]
    [return: MarshalAs(UnmanagedType.Bool)]
    private static partial bool GetSpace(string directory, out long freeToCaller, out long total, out long free);

    [LibraryImport("kernel32", EntryPoint = "GetVolumeInformationByHandleW", SetLastError = true)]
    [return: MarshalAs(UnmanagedType.Bool)]
    private static unsafe partial bool GetVolume(
        SafeFileHandle file, char* label, int labelCharacters, uint* serial, uint* nameLength, uint* flags, char* name, int nameCharacters);

    /// <summary>FILE_RENAME_INFO. The name continues behind the structure.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private struct RenameInfo
    {
        public uint Flags;
        public nint RootDirectory;
        public int NameBytes;
        public ushort Name;
    }
}
