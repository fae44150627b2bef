using ShardForge.Common;

namespace ShardForge.Replication.RowLocks;

/// <summary>The runs of a <see cref="RowLockTable"/>, in key order. The table's lock guards this type and <see cref="LockRun"/>.</summary>
/// <remarks>The bounds of two runs never overlap, so a key is found with one search among the runs, and one within a run.</remarks>
internal sealed class LockRuns
{
    private readonly List<LockRun> _runs = [];

    // Keys are mostly looked up in ascending order, so the next one is tried first.
    private LockRun? _last;
    private int _lastAt;

    /// <summary>The number of keys that the runs hold.</summary>
    public int KeyCount { get; private set; }

    public IEnumerable<(byte[] Key, LockRun Run)> All => _runs.SelectMany(static run => run.Held.Select(key => (key, run)));

    /// <summary>Whether a run from one key to another would overlap none of these.</summary>
    public bool HasRoom(ReadOnlySpan<byte> lowest, ReadOnlySpan<byte> highest) =>
        CountBefore(lowest) is var next && (next == _runs.Count || highest.SequenceCompareTo(_runs[next].Keys[0].Key) < 0);

    public void Add(LockRun run)
    {
        Invariant.Check(HasRoom(run.Keys[0].Key, run.Keys[^1].Key));
        _runs.Insert(CountBefore(run.Keys[0].Key), run);
        (run.Owner.Runs ??= []).Add(run);
        Count(run, run.Count);
    }

    /// <summary>Returns the run that holds a key, and the key's position there, or null.</summary>
    public LockRun? Find(ReadOnlySpan<byte> key, out int at)
    {
        at = _lastAt + 1;
        if (_last is not { } run || at >= run.Keys.Length || !key.SequenceEqual(run.Keys[at].Key))
        {
            if (CountBefore(key) is var next && (next == _runs.Count || (at = _runs[next].IndexOf(key)) < 0))
                return null;
            run = _runs[next];
        }

        (_last, _lastAt) = (run, at);
        return run.Keys[at].IsHeld ? run : null;
    }

    /// <summary>Takes one key out of its run.</summary>
    public void Remove(LockRun run, int at)
    {
        run.Keys[at].IsHeld = false;
        Count(run, -1);
        if (--run.Count == 0)
            Remove(run);
        else if (run.Count < run.Keys.Length / 8)
            run.Keys = Array.FindAll(run.Keys, static each => each.IsHeld);       // or a few locks would keep many keys in memory
    }

    public void Remove(LockRun run)
    {
        _runs.RemoveAt(CountBefore(run.Keys[0].Key));
        run.Owner.Runs!.Remove(run);
        Count(run, -run.Count);
        _last = null;
    }

    public void Clear()
    {
        _runs.ForEach(static run => (run.Owner.Runs, run.Owner.RunKeyCount, run.Owner.NewRunKeyCount) = (null, 0, 0));
        _runs.Clear();
        (_last, KeyCount) = (null, 0);
    }

    private void Count(LockRun run, int added)
    {
        KeyCount += added;
        run.Owner.RunKeyCount += added;
        run.Owner.NewRunKeyCount += run.Level == RowLockLevel.Writer ? added : 0;
    }

    // Returns the number of runs that end before a key.
    private int CountBefore(ReadOnlySpan<byte> key)
    {
        int low = 0;
        for (int high = _runs.Count; low < high;)
        {
            int middle = (low + high) >>> 1;
            (low, high) = key.SequenceCompareTo(_runs[middle].Keys[^1].Key) > 0 ? (middle + 1, high) : (low, middle);
        }

        return low;
    }
}

/// <summary>Ascending keys that one request has locked at one level, and that nobody has asked for since (R59).</summary>
/// <remarks>Only these keys are locked, and not those between them.</remarks>
internal sealed class LockRun(RowLockOwner owner, RowLockLevel level, LockRun.Member[] keys)
{
    public RowLockOwner Owner => owner;

    public RowLockLevel Level => level;

    public Member[] Keys { get; set; } = keys;

    /// <summary>The number of keys that are still held.</summary>
    public int Count { get; set; } = keys.Length;

    public IEnumerable<byte[]> Held => Keys.Where(static each => each.IsHeld).Select(static each => each.Key);

    /// <summary>Returns the position of a key that is not above the last one, or -1.</summary>
    public int IndexOf(ReadOnlySpan<byte> key)
    {
        if (key.SequenceCompareTo(Keys[0].Key) < 0)
            return -1;
        int at = SortedSpan.CountBefore<Member, ReadOnlySpan<byte>>(Keys, key, static (each, key) => key.SequenceCompareTo(each.Key) > 0);
        return key.SequenceEqual(Keys[at].Key) ? at : -1;
    }

    /// <summary>A key of the run. For <paramref name="IsCommitting"/>, see <see cref="RowLockGrant.IsCommitting"/>.</summary>
    internal record struct Member(byte[] Key, bool IsHeld, bool IsCommitting);
}
