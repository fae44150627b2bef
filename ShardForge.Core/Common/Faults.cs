using System.Net.Sockets;

namespace ShardForge.Common;

/// <summary>
/// Classifies errors as transient, recoverable by reopening, or fatal. This is the only place that decides how a component reacts to one.
/// </summary>
/// <remarks>
/// <code>
/// error                                          reaction
/// out of memory, descriptors or disk space;      transient (<see cref="IsTransient"/>): the step had no effect and is retried with backoff
/// a file in use; an interrupted call; a timeout
/// any other                                      memory and files may differ: the component is reopened from its files, with backoff
/// a failed fsync (R35), corruption,              fatal (<see cref="IsFatal"/>): the component stays closed until an operator intervenes
/// a broken invariant
/// </code>
/// A step may be retried only if its first attempt left no partial state in memory. Otherwise the component must be reopened, whatever the
/// error.
/// </remarks>
internal static class Faults
{
    // The errno values of Linux and macOS: first the shared ones, then those that differ.
    private const int Interrupted = 4, NoMemory = 12, Busy = 16, NoFilesInSystem = 23, NoFilesInProcess = 24;
    private const int LinuxTryAgain = 11, LinuxNoBuffers = 105, LinuxTimedOut = 110, MacTryAgain = 35, MacNoBuffers = 55, MacTimedOut = 60;

    // Win32 error codes, without the facility bits of their HResults.
    private const int WindowsFacility = unchecked((int)0x80070000);
    private const int TooManyOpenFiles = 4, NotEnoughMemory = 8, OutOfMemory = 14, NotReady = 21, SharingViolation = 32, LockViolation = 33,
        SemaphoreTimeout = 121, IsBusy = 170,
        NoSystemResources = 1450, WorkingSetQuota = 1453, CommitmentLimit = 1455, TimedOut = 1460;

    /// <summary>
    /// Whether an error is transient, so that a retry may succeed. Inner exceptions are ignored, because a wrapper means that more than one
    /// step is affected.
    /// </summary>
    public static bool IsTransient(Exception error) => error switch
    {
        FlushFailedException => false,
        OutOfMemoryException or TimeoutException or ObjectStoreUnavailableException => true,
        ShardForgeException known => known.IsTransient,
        UnauthorizedAccessException => OperatingSystem.IsWindows(),      // a scanner or a backup has the file
        IOException disk => DiskErrors.IsDiskFull(disk) || IsTransientCode(disk.HResult),
        _ => false,
    };

    /// <summary>
    /// Whether an error or one of its causes is fatal: reopening the component would change nothing, or would hide lost data.
    /// </summary>
    public static bool IsFatal(Exception error)
    {
        for (Exception? cause = error; cause is not null; cause = cause.InnerException)
        {
            if (cause is FlushFailedException or CorruptionException or InvariantViolatedException or InvalidDataException)
                return true;
            if (cause is AggregateException several)
                return several.InnerExceptions.Any(IsFatal);
        }

        return false;
    }

    /// <summary>Whether an error means that the process or system ran out of file descriptors. Always false on Windows.</summary>
    public static bool IsLackOfDescriptors(Exception error) => error switch
    {
        SocketException socket => !OperatingSystem.IsWindows() && socket.SocketErrorCode == SocketError.TooManyOpenSockets,
        IOException => IsLackOfDescriptors(error.HResult),
        _ => false,
    };

    /// <summary>Whether an errno value means that file descriptors ran out.</summary>
    public static bool IsLackOfDescriptors(int code) => !OperatingSystem.IsWindows() && code is (NoFilesInSystem or NoFilesInProcess);

    /// <summary>Creates the error that the OS reports when the process has no file descriptors left.</summary>
    public static IOException NoDescriptors(string path) =>
        new(
            $"Cannot open {path}: the process has too many open files. The few descriptors that are left are kept for new threads.",
            NoFilesInProcess);

    private static bool IsTransientCode(int code)
    {
        if (OperatingSystem.IsWindows())
        {
            return (code ^ WindowsFacility)
                is TooManyOpenFiles or NotEnoughMemory or OutOfMemory or NotReady or SharingViolation or LockViolation or SemaphoreTimeout or IsBusy
                or NoSystemResources or WorkingSetQuota or CommitmentLimit or TimedOut;
        }

        return code is Interrupted or NoMemory or Busy or NoFilesInSystem or NoFilesInProcess ||
            (OperatingSystem.IsMacOS() ? code is MacTryAgain or MacNoBuffers or MacTimedOut : code is LinuxTryAgain or LinuxNoBuffers or LinuxTimedOut);
    }
}

/// <summary>An fsync failed. The kernel may have dropped the dirty pages, so a later successful fsync would prove nothing (R35).</summary>
internal sealed class FlushFailedException(string message, Exception? inner = null) : IOException(message, inner);

/// <summary>A cold block cannot be read, because the object store is down. Neither the local disk nor the data is at fault.</summary>
/// <remarks>It has no inner exception, so that a store's error is never taken for one of the local disk.</remarks>
internal sealed class ObjectStoreUnavailableException(string reason)
    : IOException($"The object store for cold data is unavailable: {reason}");
