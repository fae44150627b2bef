using ShardForge.Backup.Runs;

namespace ShardForge.Backup.Archive;

/// <summary>
/// Buffers the changes from several change feeds until they are archived. Changes can be taken once all feeds have passed them.
/// </summary>
/// <remarks>Each feed adds from its own task, and one other task takes.</remarks>
/// <param name="feedCount">The number of feeds.</param>
/// <param name="start">The timestamp at which all feeds begin.</param>
/// <param name="bytesMax">The size at which the feeds must wait for the buffer to be drained.</param>
internal sealed class ArchiveBuffer(int feedCount, Timestamp start, long bytesMax)
{
    private readonly Lock _gate = new();
    private readonly Timestamp[] _reached = [.. Enumerable.Repeat(start, feedCount)];
    private List<VersionRow> _rows = [];
    private TaskCompletionSource _taken = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _bytes;
    private (Timestamp Commit, TaskCompletionSource Taken)? _omitted;

    /// <summary>The approximate size of the buffered changes.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>The timestamp up to which every feed has delivered all its changes.</summary>
    public Timestamp Reached
    {
        get
        {
            lock (_gate)
                return _reached.MinBy(static it => it.Value);
        }
    }

    /// <summary>Adds a feed's changes. The task completes when there is room for more.</summary>
    public Task Add(int feed, Timestamp upTo, IReadOnlyList<VersionRow> rows)
    {
        lock (_gate)
        {
            // A change at or below the feed's previous position could be missing from a segment that was already sent.
            Invariant.Check(rows.All(row => row.Version.Commit > _reached[feed] && row.Version.Commit <= upTo));
            _rows.AddRange(rows);
            foreach (VersionRow row in rows)
                _bytes += row.Key.Length + row.Value.Length + 64;
            _reached[feed] = upTo;
            return _bytes < bytesMax ? Task.CompletedTask : _taken.Task;
        }
    }

    /// <summary>Whether every feed has reached a commit whose changes were omitted, so that its segment is due.</summary>
    public bool HasOmitted
    {
        get
        {
            lock (_gate)
                return _omitted?.Commit <= _reached.MinBy(static it => it.Value);
        }
    }

    /// <summary>Notes a commit that is too large for the feed (R92). The task completes when a segment has taken it.</summary>
    public Task AddOmitted(int feed, Timestamp commit)
    {
        lock (_gate)
        {
            (_reached[feed], _omitted) = (commit, (commit, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)));
            return _omitted.Value.Taken.Task;
        }
    }

    /// <summary>Removes and returns the omitted commit at or below a timestamp, if there is one.</summary>
    public Timestamp? TakeOmitted(Timestamp upTo)
    {
        (Timestamp Commit, TaskCompletionSource Taken)? taken;
        lock (_gate)
            _omitted = (taken = _omitted?.Commit <= upTo ? _omitted : null) is null ? _omitted : null;
        taken?.Taken.SetResult();
        return taken?.Commit;
    }

    /// <summary>Compares versions in SSTable order.</summary>
    public static int Compare(VersionRow left, VersionRow right) =>
        BackupRanges.Compare(left.Key, right.Key) is not 0 and int order ? order : right.Version.Commit.CompareTo(left.Version.Commit);

    /// <summary>Removes and returns the changes up to the position of the slowest feed, in SSTable order.</summary>
    public List<VersionRow> Take(out Timestamp upTo)
    {
        List<VersionRow> taken;
        TaskCompletionSource waiting;
        lock (_gate)
        {
            Timestamp reached = upTo = _reached.MinBy(static it => it.Value);
            taken = _rows.FindAll(row => row.Version.Commit <= reached);
            _rows = _rows.FindAll(row => row.Version.Commit > reached);
            _bytes = _rows.Sum(static row => row.Key.Length + row.Value.Length + 64L);
            (waiting, _taken) = (_taken, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
        }

        waiting.SetResult();
        taken.Sort(Compare);
        return taken;
    }
}
