using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication.Feed;

/// <summary>
/// A catch-up scan: reads changes from the engine in commit order, for a feed that is behind the <see cref="ChangeBuffer"/>.
/// </summary>
/// <remarks>
/// <code>
/// 1  Collect the range's versions in the time window (<see cref="ChangedVersions"/>), in key order and a bounded step per request.
/// 2  Whenever they exceed the memory limit, sort them by timestamp and spill them as a run.
/// 3  Serve pages by merging the runs. A repeated request gets the same page.
/// </code>
/// <para>Values are spilled with their keys, because fetching them in commit order would read a block for each. If the disk has no room,
/// the window is cut instead, and a new scan starts at the cut. So a consumer can still advance, and free the history it holds.</para>
/// <para>The window is resolved, so its versions no longer change and the steps need no common snapshot. Garbage collection removes only
/// versions below the history limit, which the caller checks afterwards.</para>
/// <para>Threads: one request at a time until the scan is complete, then any number (<see cref="ChangeCatchUps"/>).</para>
/// </remarks>
/// <param name="filter">The keys.</param>
/// <param name="after">The start of the window, exclusive.</param>
/// <param name="upTo">The end of the window.</param>
/// <param name="bytesMax">The memory limit. Without room to spill, the changes of one timestamp may exceed it.</param>
/// <param name="newSpill">Creates the file for spilling, or null if there is no place for one.</param>
internal sealed class ChangeCatchUp(ChangeFilter filter, Timestamp after, Timestamp upTo, int bytesMax, Func<ChangeSpill>? newSpill = null)
    : IDisposable
{
    private const int CountedCommitsMax = 16 * 1024, PageOverheadBytes = 10;

    // The bytes found so far for each commit. Forgetting some only costs reads.
    private readonly Dictionary<Timestamp, long> _commitBytes = [];
    private readonly HashSet<ulong> _omitted = [];
    private readonly List<ChangeEvent> _held = [];
    private Func<ChangeSpill>? _newSpill = newSpill;
    private ChangeSpill? _spill;
    private ChangeMerge? _reader;       // stands at the end of the last page, for the request that follows it
    private byte[]? _next;
    private Timestamp _middle;          // the median of the changes that were last sorted
    private long _bytes, _bytesLimit = bytesMax;

    /// <summary>The end of the window: once the scan is complete, it holds every change up to this timestamp.</summary>
    public Timestamp Cut { get; private set; } = upTo;

    public bool IsComplete { get; private set; }

    /// <summary>Whether a large commit is replaced by <see cref="ChangePage.OmittedKey"/>.</summary>
    public bool MayOmit { get; init; }

    /// <summary>Whether changes get <see cref="ChangeEvent.Replaces"/> where that is cheap.</summary>
    public bool TellsReplaced { get; init; }

    public bool IsSpilled => _spill is not null;

    /// <summary>Whether the last page has been read.</summary>
    public bool IsExhausted { get; private set; }

    /// <summary>The memory used by changes, in bytes.</summary>
    public long HeldBytes => _bytes + (Volatile.Read(ref _reader)?.HeldBytes ?? 0);

    /// <summary>Whether the completed scan can answer a request.</summary>
    public bool Serves(ChangeFilter wanted, Timestamp wantedAfter) => Covers(wanted, wantedAfter) && wantedAfter < Cut;

    /// <summary>Whether the scan is for the same keys and its window starts early enough. Safe to call while it is running.</summary>
    public bool Covers(ChangeFilter wanted, Timestamp wantedAfter) =>
        wanted.Range == filter.Range && wanted.Slots == filter.Slots && wantedAfter >= after;

    /// <summary>Runs the next step of the scan.</summary>
    /// <param name="engine">The engine to read.</param>
    /// <param name="entriesMax">The number of versions to examine in this step.</param>
    public void Continue(IStorageEngine engine, int entriesMax)
    {
        if (IsComplete || !TryWrite(() => _spill?.TryMerge(bytesMax) != true))
            return;
        bool isAtEnd = Collect(engine, entriesMax);
        if (_held.Count > 0 && (_bytes > _bytesLimit || (isAtEnd && IsSpilled)) && !TrySpill())
            return;
        if (!isAtEnd)
            return;
        _held.Sort();
        _held.TrimExcess();
        _commitBytes.Clear();
        _commitBytes.TrimExcess();
        IsComplete = true;
    }

    /// <summary>Fills a page with the changes after a timestamp. Returns whether it has filled up before the end of the window.</summary>
    /// <exception cref="IOException">The spilled changes could not be read.</exception>
    public bool Read(Timestamp wantedAfter, ChangePage page)
    {
        if (_spill is null)
        {
            int first = SortedSpan.CountBefore<ChangeEvent, Timestamp>(
                CollectionsMarshal.AsSpan(_held), wantedAfter, static (change, after) => change.Timestamp <= after);
            return !_held.Skip(first).All(change => TryAdd(page, change));
        }

        ChangeMerge reader = Interlocked.Exchange(ref _reader, null) is { } kept && kept.Last == wantedAfter ? kept
            : _spill.Open(wantedAfter);
        for (; reader.TryPeek(out ChangeEvent change); reader.Take())
        {
            if (change.Timestamp > wantedAfter && !TryAdd(page, change))
            {
                // A new reader has skipped whole chunks, so its last change tells its position only if that is a wanted one.
                Volatile.Write(ref _reader, reader.Last >= wantedAfter ? reader : null);
                return true;
            }
        }

        IsExhausted = true;
        return false;
    }

    /// <summary>Frees the memory that a spilled scan keeps between two pages.</summary>
    public void DropReader() => Volatile.Write(ref _reader, null);

    public void Dispose() => _spill?.Dispose();

    // An omitted commit ends its page.
    private bool TryAdd(ChangePage page, ChangeEvent change)
    {
        if (!_omitted.Contains(change.Timestamp.Value))
            return page.TryAdd(change);
        page.TryAdd(new ChangeEvent(change.Timestamp, ChangePage.OmittedKey, null));
        return false;
    }

    // Returns true at the end of the range.
    private bool Collect(IStorageEngine engine, int entriesMax)
    {
        TimestampWindow window = ChangedVersions.Between(after, Cut, _omitted);
        using IStorageSnapshot snapshot = engine.CreateSnapshot();
        using IStorageIterator versions = ChangedVersions.Find(engine, filter.Range, window, snapshot);
        byte[] userKey = [];
        int? unsure = null;     // the change just before this entry, if it is not known whether it replaces a value
        bool any = _next is null ? versions.MoveNext() : versions.Seek(_next);
        for (int i = 0; any; i++, any = versions.MoveNext())
        {
            ReadOnlySpan<byte> key = versions.Key;
            if (i == entriesMax || _bytes > _bytesLimit)
            {
                _next = key.ToArray();
                return false;
            }

            bool isWanted = window.Contains(MvccKey.ReadSuffix(key[^MvccKey.SuffixBytes..]).Value);
            if (!isWanted && unsure is null)
                continue;
            if (userKey.Length < key.Length)
                userKey = new byte[2 * key.Length];
            if (!MvccKey.TryReadVersion(key, userKey, out int userKeyBytes, out Timestamp timestamp))
                MvccCursor.ThrowMalformed(key);
            ReadOnlySpan<byte> found = userKey.AsSpan(0, userKeyBytes);

            // The previous version is in a block that has just been read, so looking at it is free.
            if (unsure is { } at && found.SequenceEqual(_held[at].Key))
                _held[at] = WithReplaces(engine, _held[at], snapshot);
            unsure = null;
            if (isWanted && filter.Matches(found) && ChangedVersions.TryRead(engine, found, timestamp, snapshot, out VersionRead version))
                unsure = Note(engine, new(timestamp, found.ToArray(), version.Value) { Expiry = version.Header.Expiry }, snapshot);
        }

        return true;
    }

    // Returns the change's place if it is still to be found out whether it replaces a value.
    private int? Note(IStorageEngine engine, ChangeEvent change, IStorageSnapshot snapshot)
    {
        if (_commitBytes.Count >= CountedCommitsMax)
            _commitBytes.Clear();
        ref long bytes = ref CollectionsMarshal.GetValueRefOrAddDefault(_commitBytes, change.Timestamp, out bool isOfSeveral);
        bytes += change.Key.Length + (change.Value?.Length ?? 0) + PageOverheadBytes;
        if (MayOmit && isOfSeveral && ChangePage.IsLarge(bytes))
        {
            // One change stands for the commit, and the scan skips the blocks that have only its versions.
            _omitted.Add(change.Timestamp.Value);
            Drop(each => each.Timestamp == change.Timestamp);
            change = new(change.Timestamp, ChangePage.OmittedKey, null);
        }

        // A commit of several changes has a journal, which tells updates from inserts. So each commit costs at most one more block.
        bool asks = TellsReplaced && change.Value is not null;
        _held.Add(asks && !isOfSeveral ? WithReplaces(engine, change, snapshot) : change);
        _bytes += change.ChargedBytes;
        return asks && isOfSeveral ? _held.Count - 1 : null;
    }

    private static ChangeEvent WithReplaces(IStorageEngine engine, ChangeEvent change, IStorageSnapshot snapshot)
    {
        VersionRead before = MvccReader.ReadHeader(engine, change.Key, change.Timestamp.Previous, snapshot);
        return change with { Replaces = !before.Timestamp.IsZero && before.Header.IsPresentAt(change.Timestamp.Previous) };
    }

    private void Drop(Predicate<ChangeEvent> isDropped)
    {
        _held.RemoveAll(isDropped);
        _bytes = _held.Sum(static change => (long)change.ChargedBytes);
    }

    // Returns false if the scan has to begin again.
    private bool TrySpill()
    {
        _held.Sort();
        Timestamp middle = _held[_held.Count / 2].Timestamp;
        _middle = middle > _held[0].Timestamp ? middle.Previous : middle;
        if (_newSpill is null)
            return CutWindow();
        return TryWrite(() =>
        {
            (_spill ??= _newSpill()).Add(_held);
            Drop(static _ => true);
            return true;
        });
    }

    private bool TryWrite(Func<bool> write)
    {
        try
        {
            return write();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return CutWindow();
        }
    }

    // Keeps about the earlier half of the window. Returns false if changes of that half are lost with the file.
    private bool CutWindow()
    {
        bool isKept = _spill is null or { IsEmpty: true };
        _spill?.Dispose();
        if (_middle == Cut)
            _newSpill = null;
        (_spill, Cut) = (null, _middle);
        Drop(change => !isKept || change.Timestamp > Cut);
        _bytesLimit = Math.Max(bytesMax, 2 * _bytes);
        if (isKept)
            return true;
        _next = null;
        _omitted.Clear();
        _commitBytes.Clear();
        return false;
    }
}
