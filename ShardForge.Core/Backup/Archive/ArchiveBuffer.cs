using ShardForge.Backup.Runs;

namespace ShardForge.Backup.Archive;

/// <summary>Changes that wait to be sent, from several feeds of one cluster. It can give away what all of the feeds have passed.</summary>
/// <remarks>Bounded: a feed waits while there is too much. Threads: each feed adds, one other takes.</remarks>
/// <param name="feedCount">How many feeds there are.</param>
/// <param name="start">Where all of them begin.</param>
/// <param name="bytesMax">From then on feeds wait.</param>
internal sealed class ArchiveBuffer(int feedCount, Timestamp start, long bytesMax)
{
    private readonly Lock _gate = new();
    private readonly Timestamp[] _reached = [.. Enumerable.Repeat(start, feedCount)];
    private List<VersionRow> _rows = [];
    private TaskCompletionSource _taken = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _bytes;

    /// <summary>Of what waits.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Up to here every feed has delivered everything.</summary>
    public Timestamp Reached
    {
        get
        {
            lock (_gate)
                return _reached.MinBy(static it => it.Value);
        }
    }

    /// <summary>Adds what a feed has delivered. The task completes when there is room for more.</summary>
    public Task Add(int feed, Timestamp upTo, IReadOnlyList<VersionRow> rows)
    {
        lock (_gate)
        {
            // A change at or below what was reached would be missing from a segment that is sent already.
            Invariant.Check(rows.All(row => row.Version.Commit > _reached[feed] && row.Version.Commit <= upTo));
            _rows.AddRange(rows);
            foreach (VersionRow row in rows)
                _bytes += row.Key.Length + row.Value.Length + 64;
            _reached[feed] = upTo;
            return _bytes < bytesMax ? Task.CompletedTask : _taken.Task;
        }
    }

    /// <summary>Takes everything that was committed up to where all feeds are, sorted as tables are.</summary>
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
        taken.Sort(static (left, right) =>
            BackupRanges.Compare(left.Key, right.Key) is not 0 and int order
                ? order
                : right.Version.Commit.CompareTo(left.Version.Commit));
        return taken;
    }
}
