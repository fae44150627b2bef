using System.Globalization;
using System.Text;
using Microsoft.Win32.SafeHandles;

namespace ShardForge.Common;

/// <summary>Tells a thread that is stuck in its work from one that is only waiting for a CPU or for the garbage collector.</summary>
/// <remarks>Another thread would wait for those too, so it helps only in the first case. One thread looks at a time.</remarks>
internal sealed class ThreadStall
{
    // The limit covers kernels whose counts are wrong, and a process that collects all the time.
    private const int LooksMax = 20;

    private volatile string? _folder;
    private long _step = -1;
    private long? _ticks;
    private int _looks;

    public void WatchCurrentThread() => _folder = OrNull(static () => new DirectoryInfo("/proc/thread-self").LinkTarget);

    /// <summary>Looks at a thread that has made no progress since the caller's last look.</summary>
    /// <param name="step">The number of the work item that the thread is in.</param>
    /// <param name="hasCollected">Whether there was a garbage collection meanwhile.</param>
    public bool IsStuck(long step, bool hasCollected) => IsStuck(step, hasCollected, _folder is null ? null : OrNull(ReadStatus));

    /// <summary>The same for the thread's line of proc_pid_stat(5), which is null if it is unknown.</summary>
    public bool IsStuck(long step, bool hasCollected, string? status)
    {
        if (step != _step)
            (_step, _ticks, _looks) = (step, null, 0);
        if (++_looks > LooksMax || status is null)
            return true;

        // The state follows the name, which is in parentheses. The user and system times are the 11th and 12th fields after it.
        string[] fields = status[(status.LastIndexOf(')') + 1)..].Split(' ', StringSplitOptions.RemoveEmptyEntries);
        if (fields is not ["R", ..] || fields.Length < 13 || !long.TryParse(fields[11], CultureInfo.InvariantCulture, out long user)
            || !long.TryParse(fields[12], CultureInfo.InvariantCulture, out long system))
        {
            return !hasCollected;
        }

        return user + system > (_ticks ??= user + system);
    }

    private string ReadStatus()
    {
        using SafeFileHandle file = File.OpenHandle($"/proc/{_folder}/stat");
        Span<byte> start = stackalloc byte[192];
        return Encoding.ASCII.GetString(start[..RandomAccess.Read(file, start, fileOffset: 0)]);
    }

    private static string? OrNull(Func<string?> read)
    {
        try
        {
            return read();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or OutOfMemoryException)
        {
            return null;
        }
    }
}
