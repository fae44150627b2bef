using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication.Feed;

/// <summary>
/// A catch-up scan: reads changes from the engine in commit order, for a feed that is behind the <see cref="ChangeBuffer"/>.
/// </summary>
/// <remarks>
/// <code>
/// 1  Scan the range's versions, a bounded step per request, and record the key and timestamp of those in the time window.
///    If the records exceed the memory limit, drop the latest ones and cut the window there.
/// 2  Sort the records by timestamp.
/// 3  Serve pages, reading each value by key and timestamp. A repeated request gets the same page.
/// If the window was cut, a new scan starts at the cut.
/// </code>
/// <para>The window is resolved, so its versions no longer change and the steps need no common snapshot. Garbage collection removes only
/// versions below the history limit, which the caller checks afterwards. Memory is bounded by the limit, or by the changes of one timestamp
/// if those are larger.</para>
/// <para>Threads: one request at a time until the scan is complete, then any number (<see cref="ChangeCatchUps"/>).</para>
/// </remarks>
internal sealed class ChangeCatchUp(ChangeFilter filter, Timestamp after, Timestamp upTo, int bytesMax, bool mayOmit = false)
{
    private const int NoteOverheadBytes = 64;

    private readonly PriorityQueue<byte[], Timestamp> _latestFirst = new(
        Comparer<Timestamp>.Create(static (left, right) => right.CompareTo(left)));
    private List<(Timestamp Timestamp, byte[] Key)>? _sorted;
    private byte[]? _next;
    private Timestamp _cut = upTo, _earliest = Timestamp.Max, _omitted;
    private long _bytes;

    /// <summary>The end of the window: once the scan is complete, it holds every change up to this timestamp.</summary>
    public Timestamp Cut => _cut;

    public bool IsComplete => _sorted is not null;

    /// <summary>Whether a commit whose keys alone exceed the memory limit is replaced by <see cref="ChangePage.OmittedKey"/>.</summary>
    public bool MayOmit => mayOmit;

    /// <summary>The memory used by the recorded keys, in bytes.</summary>
    public long HeldBytes => _bytes;

    /// <summary>Whether the completed scan can answer a request.</summary>
    public bool Serves(ChangeFilter wanted, Timestamp wantedAfter) => Covers(wanted, wantedAfter) && wantedAfter < _cut;

    /// <summary>Whether the scan is for the same keys and its window starts early enough. Safe to call while it is running.</summary>
    public bool Covers(ChangeFilter wanted, Timestamp wantedAfter) =>
        wanted.Range == filter.Range && wanted.Slots == filter.Slots && wantedAfter >= after;

    /// <summary>Runs the next step of the scan.</summary>
    /// <param name="engine">The engine to read.</param>
    /// <param name="entriesMax">The number of versions to examine in this step.</param>
    public void Continue(IStorageEngine engine, int entriesMax)
    {
        if (IsComplete)
            return;
        using IStorageIterator versions = engine.Scan(MvccKey.VersionRange(filter.Range));
        byte[] userKey = [];
        bool any = _next is null ? versions.MoveNext() : versions.Seek(_next);
        for (int i = 0; any; i++, any = versions.MoveNext())
        {
            ReadOnlySpan<byte> key = versions.Key;
            if (i == entriesMax)
            {
                _next = key.ToArray();
                return;
            }

            Timestamp timestamp = MvccKey.ReadSuffix(key[^MvccKey.SuffixBytes..]);
            if (timestamp <= after || timestamp > _cut || timestamp == _omitted)
                continue;
            if (userKey.Length < key.Length)
                userKey = new byte[2 * key.Length];
            if (!MvccKey.TryReadVersion(key, userKey, out int userKeyBytes, out _))
                throw new InvalidDataException($"The replica's data is corrupt: invalid MVCC key ({key.Length} bytes).");
            if (filter.Matches(userKey.AsSpan(0, userKeyBytes)))
                Note(timestamp, userKey[..userKeyBytes]);
        }

        _sorted = new(_latestFirst.Count);
        foreach ((byte[] key, Timestamp timestamp) in _latestFirst.UnorderedItems)
            _sorted.Add((timestamp, key));
        _latestFirst.Clear();
        _latestFirst.TrimExcess();
        _sorted.Sort(static (left, right) => left.Timestamp != right.Timestamp
            ? left.Timestamp.CompareTo(right.Timestamp)
            : left.Key.AsSpan().SequenceCompareTo(right.Key));
    }

    /// <summary>Reads a page of the recorded changes.</summary>
    /// <param name="engine">The engine to read.</param>
    /// <param name="wantedAfter">The timestamp after which the page starts.</param>
    /// <param name="page">The page to fill.</param>
    /// <param name="isCut">Whether the page filled up before the end of the window.</param>
    /// <returns>False if a recorded version is gone, which means that it was garbage-collected.</returns>
    public bool TryRead(IStorageEngine engine, Timestamp wantedAfter, ChangePage page, out bool isCut)
    {
        isCut = false;
        List<(Timestamp Timestamp, byte[] Key)> sorted = _sorted!;
        int at = sorted.BinarySearch((wantedAfter.Next, []), Comparer<(Timestamp Timestamp, byte[] Key)>.Create(
            static (left, right) => left.Timestamp != right.Timestamp
                ? left.Timestamp.CompareTo(right.Timestamp)
                : left.Key.AsSpan().SequenceCompareTo(right.Key)));
        for (int i = at < 0 ? ~at : at; i < sorted.Count; i++)
        {
            (Timestamp timestamp, byte[] key) = sorted[i];
            VersionRead version = MvccReader.Read(engine, key, timestamp);
            if (version.Timestamp != timestamp)
                return false;
            if (!page.TryAdd(new ChangeEvent(timestamp, key, version.Value) { Expiry = version.Header.Expiry }))
            {
                isCut = true;
                return true;
            }
        }

        isCut = _omitted == _cut && !page.TryAdd(new ChangeEvent(_cut, ChangePage.OmittedKey, null));
        return true;
    }

    private void Note(Timestamp timestamp, byte[] key)
    {
        _latestFirst.Enqueue(key, timestamp);
        _bytes += key.Length + NoteOverheadBytes;
        _earliest = Timestamp.Earlier(_earliest, timestamp);

        // The changes of one timestamp are kept or dropped together, and those of the earliest are always kept.
        while (_bytes > bytesMax && _latestFirst.TryPeek(out _, out Timestamp latest) && latest > _earliest)
        {
            _cut = latest.Previous;
            while (_latestFirst.TryPeek(out byte[]? dropped, out Timestamp its) && its > _cut)
            {
                _latestFirst.Dequeue();
                _bytes -= dropped.Length + NoteOverheadBytes;
            }
        }

        if (_bytes > bytesMax && mayOmit)
        {
            _latestFirst.Clear();
            (_cut, _omitted, _earliest, _bytes) = (_earliest, _earliest, Timestamp.Max, 0);
        }
    }
}
