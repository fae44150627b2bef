using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Gives disk space to an engine's compactions and rewrites, so that they never take what a node's writers need (R34).</summary>
/// <remarks>
/// The size of a job's inputs is only an upper bound, and a job that drops much garbage is the one that a tight disk needs most. So a job
/// that may not fit is tried, and stopped when it reaches the space that must stay free. It is then refused without an attempt, until there
/// is room for all of it or a pause has passed. A standalone engine has no such limit. Thread-safe.
/// </remarks>
internal sealed class JobRoom(LsmEnvironment environment)
{
    /// <summary>The names of the two kinds of compactions. The rewrite of one SSTable goes by that file's number.</summary>
    public const ulong Automatic = 0, Manual = ulong.MaxValue;

    // A pause is this many times as long as the attempt, and doubles up to a minute.
    private const int PauseTimes = 20;

    private static readonly TimeSpan s_firstPause = TimeSpan.FromSeconds(10), s_longPause = TimeSpan.FromMinutes(1);

    // A job that has not asked again by this time after its pause is no longer wanted.
    private static readonly TimeSpan s_forgottenAfter = TimeSpan.FromSeconds(20);

    private readonly ConcurrentDictionary<ulong, Refusal> _refusals = new();

    /// <summary>The most bytes that a waiting job may need, or 0 if none waits.</summary>
    public long NeededBytes => _refusals.IsEmpty ? 0 : _refusals.Select(static each => each.Value.NeededBytes).DefaultIfEmpty().Max();

    /// <summary>Whether a job of this size is worth starting. Does no I/O.</summary>
    public bool MayTry(ulong job, long bytesMax) =>
        !_refusals.TryGetValue(job, out Refusal? refusal) || !refusal.IsPaused || bytesMax <= refusal.SpareBytes;

    /// <summary>Asks for room, and returns what the job calls with the size of each write. Both throw if there is no room.</summary>
    /// <exception cref="NoRoomException">The job has to wait.</exception>
    public Action<int> Ask(ulong job, long bytesMax)
    {
        if (environment.Shared.DiskMarginBytes == 0)
            return static _ => { };
        (long free, long kept) = Measure(job);
        long begun = Stopwatch.GetTimestamp(), spare = Math.Min(free - kept, bytesMax - 1), untilLook = (free - kept) / 4;
        if (bytesMax > free - kept && _refusals.TryGetValue(job, out Refusal? earlier) && earlier.IsPaused)
            throw Refuse(earlier with { SpareBytes = spare });
        return written =>
        {
            // Others write too, so the disk is measured whenever a quarter of the rest is used.
            if ((untilLook -= written) > 0 || (untilLook = (FreeBytes - kept) / 4) > 0)
                return;
            TimeSpan doubled = 2 * (_refusals.GetValueOrDefault(job)?.Pause ?? (s_firstPause / 2));
            TimeSpan pause = doubled < s_longPause ? doubled : s_longPause, worth = PauseTimes * Stopwatch.GetElapsedTime(begun);
            throw Refuse(new(bytesMax, spare, Stopwatch.GetTimestamp(), worth > pause ? worth : pause));
        };

        NoRoomException Refuse(Refusal refusal)
        {
            _refusals[job] = refusal;
            return new(environment.Files.Directory, bytesMax, free - kept);
        }
    }

    /// <summary>Forgets the jobs that fit now or have stopped asking. Returns whether any was waiting. Does blocking file I/O.</summary>
    public bool Review()
    {
        if (_refusals.IsEmpty)
            return false;
        foreach ((ulong job, Refusal refusal) in _refusals)
        {
            (long free, long kept) = Measure(job);
            if (refusal.NeededBytes <= free - kept || Stopwatch.GetElapsedTime(refusal.At) > refusal.Pause + s_forgottenAfter)
                _refusals.TryRemove(new(job, refusal));
        }

        return true;
    }

    private long FreeBytes => environment.FileSystem.GetFreeBytes(environment.Files.Directory);

    // A job leaves the margin at which puts stop, and up to twice as much for the log and for flushes. Once puts have stopped, the rewrite
    // of an SSTable may take nearly everything, because it gives back more.
    private (long Free, long Kept) Measure(ulong job)
    {
        long free = FreeBytes, margin = environment.Shared.DiskMarginBytes;
        return (free, job is not (Automatic or Manual) && environment.Shared.NeedsSpace() ? Math.Min(margin, free) / 4
            : free > margin ? margin + Math.Min(2 * margin, (free - margin) / 4 * 3) : free / 2);
    }

    /// <param name="NeededBytes">The size of the job's inputs.</param>
    /// <param name="SpareBytes">The size up to which other jobs of its kind still run.</param>
    /// <param name="At">When the job was stopped.</param>
    /// <param name="Pause">How long it is not tried again.</param>
    private sealed record Refusal(long NeededBytes, long SpareBytes, long At, TimeSpan Pause)
    {
        public bool IsPaused => Stopwatch.GetElapsedTime(At) < Pause;
    }
}

/// <summary>A job has not got the disk space that it asked for. Unlike a full disk, this hinders no writes.</summary>
internal sealed class NoRoomException(string directory, long neededBytes, long spareBytes) : IOException(
    $"A compaction in {directory} needs room for up to {neededBytes:N0} bytes, and the disk has only {spareBytes:N0} to spare.",
    DiskErrors.DiskFull(directory, neededBytes, spareBytes).HResult)
{
    public long NeededBytes => neededBytes;
}
