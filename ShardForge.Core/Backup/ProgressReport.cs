using System.Diagnostics;

namespace ShardForge.Backup;

/// <summary>Reports the progress of a backup or restore, at most twice a second.</summary>
internal sealed class ProgressReport(IProgress<BackupProgress>? target)
{
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(500);
    private long _last = Stopwatch.GetTimestamp();

    public void Tell(long keys, long bytes, long? expected)
    {
        if (target is null || Stopwatch.GetElapsedTime(_last) < s_pause)
            return;
        _last = Stopwatch.GetTimestamp();
        target.Report(new BackupProgress(keys, bytes, expected));
    }

    public void Finish(long keys, long bytes) => target?.Report(new BackupProgress(keys, bytes, keys));
}
