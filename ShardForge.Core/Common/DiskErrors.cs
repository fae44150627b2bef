namespace ShardForge.Common;

/// <summary>Recognizes two I/O errors on each platform: a full disk, and a file that is locked by another owner.</summary>
internal static class DiskErrors
{
    private const int WindowsDiskFull = unchecked((int)0x80070070), WindowsHandleDiskFull = unchecked((int)0x80070027);
    private const int UnixNoSpace = 28, MacQuota = 69, LinuxQuota = 122;

    private const int WindowsSharing = unchecked((int)0x80070020), WindowsLocked = unchecked((int)0x80070021);
    private const int LinuxWouldBlock = 11, OtherWouldBlock = 35;

    /// <summary>Whether an exclusive open failed because another owner has the file.</summary>
    public static bool IsInUse(IOException error) =>
        OperatingSystem.IsWindows()
            ? error.HResult is WindowsSharing or WindowsLocked
            : error.HResult == (OperatingSystem.IsLinux() ? LinuxWouldBlock : OtherWouldBlock);

    public static bool IsDiskFull(Exception error) => error is IOException &&
        (OperatingSystem.IsWindows()
            ? error.HResult is WindowsDiskFull or WindowsHandleDiskFull
            : error.HResult is UnixNoSpace || error.HResult == (OperatingSystem.IsMacOS() ? MacQuota : LinuxQuota));

    /// <summary>Creates the disk-full error that the real file system throws on this platform.</summary>
    public static IOException DiskFull(string path, long bytes, long free) =>
        new(
            $"No space left for {bytes:N0} more bytes of {path}: {free:N0} are free.",
            OperatingSystem.IsWindows() ? WindowsDiskFull : UnixNoSpace);
}
