using ShardForge.Common;

namespace ShardForge.Tests.Simulation;

/// <summary>What all reads have returned. In the end, each must agree with the versions that the cluster has committed.</summary>
/// <remarks>
/// A read can come before its version: it sees the lock or the staged write of a committed transaction, or wrongly misses it. So the reads
/// are compared once all of those have become versions (<see cref="Quiescence"/>).
/// </remarks>
internal sealed class ReadModel(StoreModel store)
{
    private readonly List<(string Who, TimeSpan When, Func<string?> FindFault)> _reads = [];
    private KeyModel[] _sorted = [];

    /// <summary>The number of reads so far.</summary>
    public int Count => _reads.Count;

    /// <summary>Records that a key had a value at some timestamp of an interval.</summary>
    public void NoteGet(ReadOnlySpan<byte> bytes, Timestamp from, Timestamp upTo, ulong? value)
    {
        KeyModel key = store[bytes];
        Add(() => key.MayHaveHad(value, from, upTo) || store.MayLackVersions(key.Bytes) ? null
            : $"finds {(value is null ? "no" : "a wrong")} value of {key} at {from}, where its version is {key.VersionAt(from).Commit}");
    }

    /// <summary>Records a scan. It may still get further entries.</summary>
    public void NoteScan(ScanRecord scan) => Add(() => store.MayLackVersions(scan.Range.Start.Span) ? null : FindFault(scan));

    /// <summary>Records that a leader has found a key unchanged from the start of a transaction until just before its commit.</summary>
    public void NoteValidation(KeyModel key, Timestamp start, Timestamp commit) => Add(() => FindChange(key, start, commit));

    /// <summary>Records the same for the keys of a range that lie in some slots.</summary>
    public void NoteValidation(KeyRange range, Func<KeyModel, bool> isOwn, Timestamp start, Timestamp commit) =>
        Add(() => KeysIn(range, reverse: false).Where(isOwn).Select(key => FindChange(key, start, commit)).FirstOrDefault(IsFault));

    /// <summary>Checks the first reads, whose locks and staged writes are all resolved.</summary>
    public void Check(int count)
    {
        Sort();
        foreach ((string who, TimeSpan when, Func<string?> findFault) in _reads.Take(count))
        {
            if (findFault() is { } fault)
                Report.Fail($"At {when.TotalSeconds:F6} s, {who} {fault}.");
        }
    }

    /// <summary>Checks a scan of a replica that has applied exactly the entries that the model has.</summary>
    public void CheckNow(ScanRecord scan)
    {
        Sort();
        if (FindFault(scan) is { } fault)
            Invariants.Fail(fault);
    }

    private static bool IsFault(string? text) => text is not null;

    private static string? FindChange(KeyModel key, Timestamp start, Timestamp commit)
    {
        (KeyModel.Version read, KeyModel.Version last) = (key.VersionAt(start), key.VersionAt(commit.Previous));
        return last.Commit <= start || last.Commit <= key.ErasedUpTo || (last.IsAbsentAt(commit) && read.IsAbsentAt(start)) ? null
            : $"validates a read from {start} to {commit}, although {key} has the version {last.Commit} (R16)";
    }

    private void Sort()
    {
        if (_sorted.Length != store.Keys.Count())
            _sorted = [.. store.Keys.OrderBy(static key => key.Bytes, ByteOrder.Instance)];
    }

    private void Add(Func<string?> findFault) => _reads.Add((Scheduler.Current.Process.Name, Scheduler.Now, findFault));

    private IEnumerable<KeyModel> KeysIn(KeyRange range, bool reverse)
    {
        (int first, int end) = (PlaceOf(range.Start.Span), range.HasEnd ? PlaceOf(range.End.Span) : _sorted.Length);
        for (int i = first; i < end; i++)
        {
            if (_sorted[reverse ? end - 1 - (i - first) : i] is var key && range.ContainsOfNamespace(key.Bytes))
                yield return key;
        }
    }

    private int PlaceOf(ReadOnlySpan<byte> key)
    {
        (int low, int high) = (0, _sorted.Length);
        while (low < high && (low + high) / 2 is var middle)
            (low, high) = key.SequenceCompareTo(_sorted[middle].Bytes) > 0 ? (middle + 1, high) : (low, middle);
        return low;
    }

    private string? FindFault(ScanRecord scan)
    {
        int next = 0;
        foreach (KeyModel key in KeysIn(scan.Range, scan.Reverse).Where(scan.IsWanted))
        {
            if (next == scan.Entries.Count && !scan.IsComplete)
                break;
            KeyModel.Version due = key.VersionAt(scan.At);
            bool isDue = scan.After is { } after ? due.Commit > after : !due.IsAbsentAt(scan.At);

            // An erased version may be there or not, and so may an expired one among the changes.
            bool isOptional = isDue && (due.Commit <= key.ErasedUpTo || (due.Value is not null && due.IsAbsentAt(scan.At)));
            ScanRecord.Entry? entry = next < scan.Entries.Count ? scan.Entries[next] : null;
            if (entry is { Key: null } && isOptional)
                return null;
            if (entry is not { } found || (found.Key is null ? !isDue : found.Key != key))
            {
                if (isDue && !isOptional)
                    return $"misses the version {due.Commit} of {key} in a scan at {scan.At}";
                continue;
            }

            next++;
            if (!isDue || (found.HasValue && found.Value != due.Value && !isOptional) || (found.Commit ?? due.Commit) != due.Commit
                || (!isOptional && (found.Expiry ?? due.Expiry) != due.Expiry))
            {
                return $"returns an entry for {key} in a scan at {scan.At} that is not its version {due.Commit}";
            }
        }

        return next == scan.Entries.Count ? null
            : $"returns {scan.Entries[next].Key?.ToString() ?? "a key"} twice, out of order or out of range in a scan at {scan.At}";
    }
}
