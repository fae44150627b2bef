using System.Diagnostics;

namespace ShardForge.Backup;

/// <summary>Reports the progress of a backup or restore, at most twice a second.</summary>
internal sealed class ProgressReport(IProgress<BackupProgress>? target)
{
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(500);
    private long _last = Stopwatch.GetTimestamp();
    private long _keys, _expected = -1;

    /// <summary>The keys processed so far and the keys expected, for the list of tasks.</summary>
    public (long Done, long? Total) Read() =>
        (Volatile.Read(ref _keys), Volatile.Read(ref _expected) is >= 0 and long total ? total : null);

    public void Tell(long keys, long bytes, long? expected)
    {
        Note(keys, expected);
        if (target is null || Stopwatch.GetElapsedTime(_last) < s_pause)
            return;
        _last = Stopwatch.GetTimestamp();
        target.Report(new BackupProgress(keys, bytes, expected));
    }

    public void Finish(long keys, long bytes)
    {
        Note(keys, keys);
        target?.Report(new BackupProgress(keys, bytes, keys));
    }

    private void Note(long keys, long? expected)
    {
        Volatile.Write(ref _keys, keys);
        Volatile.Write(ref _expected, expected ?? -1);
    }
}
