using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>
/// Tracks the ranges of a replica in which every key is deleted, so that a scan of a queue can skip a million consumed entries with one
/// seek. The ranges are an in-memory cache; losing them only makes scans slower.
/// </summary>
/// <remarks>
/// <code>
/// apply loop   BeginGroup(batch) ─► engine write ─► EndGroup(batch)      a put removes its key from its range; deletes add candidates
/// survey       candidate ─► BeginSurvey ─► engine scan ─► EndSurvey      adds a range, without the keys that were put meanwhile
/// reader       engine snapshot ─► Ranges
/// </code>
/// <para>A reader never skips a visible value, because a put takes its key out of the range before the engine has it, and the reader
/// fetches the ranges after taking its snapshot.</para>
/// <para>A survey may begin between BeginGroup and the engine write. Then the survey does not see the batch, and BeginGroup did not see the
/// survey. To close that gap, the survey first publishes itself and then reads how many groups have begun. <see cref="EndGroup"/> reports
/// that group's puts again, and the survey's result is discarded unless the group has ended. A group that begins later sees the survey,
/// because each side writes its own flag, fences, and then reads the other's (Dekker 1965).</para>
/// <para>Threads: one applies, one surveys, and any number read.</para>
/// </remarks>
/// <param name="expired">Receives the expiries of applied values, which are found in the same pass over each batch.</param>
internal sealed class VacantRanges(ExpiredValues expired)
{
    /// <summary>
    /// The largest number of user keys in a range. A read below a range's newest delete cannot skip any of the range, so ranges must not
    /// grow with the queue.
    /// </summary>
    public const int RangeKeysMax = 4_096;

    // Stepping over fewer keys than this is as fast as looking up their range.
    private const int RangeKeysMin = 32;

    // The parts of a range that a put has split are kept for longer. In a queue with random keys they are soon joined again.
    private const int PartKeysMin = 4;
    private const int RangesMax = 1_024, PlacesMax = 1_024, ValuesMax = 4_096;

    // The lowest key of every 64 deletes becomes a survey candidate. A survey from there covers the adjacent deletes, and scattered deletes
    // do not cost a read each.
    private const int DeletesPerPlace = 64;

    private readonly Lock _gate = new();
    private readonly Queue<byte[]> _places = new();
    private volatile VacantRange[] _ranges = [];        // disjoint and sorted; copy-on-write
    private Survey? _survey;
    private volatile bool _isWatching;                  // there are ranges or a survey, so puts must be tracked
    private long _groupsBegun, _groupsEnded;
    private bool _hasSurveyor;
    private byte[]? _resume;                            // where the last survey was cut short; surveyed next

    // Used by the apply loop only.
    private byte[] _lowest = new byte[64];
    private int _lowestBytes, _deletes;

    /// <summary>The current ranges. Read them after taking the engine snapshot that they are used with.</summary>
    public VacantRange[] Ranges => _ranges;

    /// <summary>The applied versions, which are counted in the same pass over each batch.</summary>
    public AppliedVersions Versions { get; } = new();

    /// <summary>The state of a survey that is scanning the engine.</summary>
    public sealed class Survey
    {
        public const long NotCounted = -1;

        /// <summary>How many apply groups had begun when the survey began.</summary>
        public long GroupsBegun { get; set; } = NotCounted;

        /// <summary>The engine keys that were put during the survey, or null if there were too many to track.</summary>
        public List<byte[]>? Values { get; set; } = [];
    }

    /// <summary>Called by the apply loop before it writes a batch to the engine.</summary>
    public void BeginGroup(ReadOnlySpan<byte> encodedBatch)
    {
        Interlocked.Increment(ref _groupsBegun);
        Note(encodedBatch, isFirst: true);
    }

    /// <summary>Called by the apply loop after it has written the batch to the engine.</summary>
    /// <returns>Whether candidates are waiting for a survey.</returns>
    public bool EndGroup(ReadOnlySpan<byte> encodedBatch)
    {
        Interlocked.MemoryBarrier();
        if (_isWatching && Volatile.Read(ref _survey) is { } survey
            && (survey.GroupsBegun == _groupsBegun || survey.GroupsBegun == Survey.NotCounted))
            Note(encodedBatch, isFirst: false);
        Volatile.Write(ref _groupsEnded, _groupsBegun);
        return _places.Count > 0 || Volatile.Read(ref _resume) is not null;
    }

    /// <summary>Adds a survey candidate: a key at which a long run of deleted keys may start.</summary>
    public void AddPlace(ReadOnlySpan<byte> engineKey)
    {
        lock (_gate)
        {
            if (_places.Count < PlacesMax)
                _places.Enqueue(engineKey[..^MvccKey.SuffixBytes].ToArray());
        }
    }

    /// <summary>Forgets all ranges and candidates, because the engine's content was replaced.</summary>
    public void Clear()
    {
        lock (_gate)
        {
            _places.Clear();
            _resume = null;
            _ranges = [];
            Volatile.Write(ref _survey, null);
            _isWatching = false;
        }
    }

    /// <summary>Claims the role of the only surveyor. Returns false if it is taken or there are no candidates.</summary>
    public bool TryBecomeSurveyor()
    {
        lock (_gate)
            return !_hasSurveyor && (_hasSurveyor = _places.Count > 0 || _resume is not null);
    }

    /// <summary>Takes the next candidate. If there is none, returns false and releases the surveyor role.</summary>
    public bool TryTakePlace(out byte[] place)
    {
        lock (_gate)
        {
            if (_resume is not null)
            {
                place = _resume;
                _resume = null;
                while (Find(_ranges, place) is { } known)
                    place = known.End;
                return true;
            }

            while (_places.TryDequeue(out byte[]? next))
            {
                place = next;
                if (Find(_ranges, next) is null)
                    return true;
            }

            _hasSurveyor = false;
            place = [];
            return false;
        }
    }

    /// <summary>Sets the key to survey next, ahead of all other candidates.</summary>
    public void Resume(byte[] place)
    {
        lock (_gate)
            _resume = place;
    }

    /// <summary>Releases the surveyor role and keeps the candidates.</summary>
    /// <returns>Whether surveying can resume at once, without waiting for an apply group to end.</returns>
    public bool LeaveSurvey(Survey? waiting)
    {
        lock (_gate)
        {
            _hasSurveyor = false;
            return waiting is null || Volatile.Read(ref _groupsEnded) >= waiting.GroupsBegun;
        }
    }

    /// <summary>
    /// Returns the end of the last range before a candidate, or the candidate itself if there is no such range. A survey that starts there
    /// leaves no gap between the two ranges.
    /// </summary>
    public byte[] BehindLastBefore(byte[] place)
    {
        VacantRange[] ranges = _ranges;
        int before = VacantRange.FindStartingBefore(ranges, place);
        return before < 0 ? place : ranges[before].End;
    }

    /// <summary>Returns the start of the first range after a key, or null if there is none.</summary>
    public byte[]? StartOfNext(byte[] from)
    {
        VacantRange[] ranges = _ranges;
        int next = VacantRange.FindStartingBefore(ranges, from) + 1;
        return next < ranges.Length ? ranges[next].Start : null;
    }

    /// <summary>Registers a survey. Call this before scanning the engine.</summary>
    public Survey BeginSurvey()
    {
        Survey survey = new();
        lock (_gate)
        {
            Volatile.Write(ref _survey, survey);
            _isWatching = true;
        }

        Interlocked.MemoryBarrier();
        survey.GroupsBegun = Volatile.Read(ref _groupsBegun);
        return survey;
    }

    /// <summary>Adds the range that a survey found.</summary>
    /// <returns>False if the result was discarded: a concurrent group has not ended, too many keys were put, or the engine's content was
    /// replaced.</returns>
    public bool EndSurvey(Survey survey, VacantRange found)
    {
        lock (_gate)
        {
            bool counts = _survey == survey && survey.Values is not null && Volatile.Read(ref _groupsEnded) >= survey.GroupsBegun;
            if (_survey == survey)
                Volatile.Write(ref _survey, null);
            if (counts)
            {
                // Readers take no lock, so the keys that were put must be removed before the range is published.
                VacantRange[] ranges = With(_ranges, found);
                foreach (byte[] key in survey.Values!)
                    ranges = Without(ranges, key);
                _ranges = ranges;
            }

            _isWatching = _survey is not null || _ranges.Length > 0;
            return counts;
        }
    }

    /// <summary>
    /// Finds a run of adjacent ranges whose deletes are all at or below the history limit, so that their versions can be garbage-collected.
    /// Each range is returned once, and scans keep skipping it.
    /// </summary>
    /// <param name="limit">The history limit (R28).</param>
    /// <param name="keysMin">The smallest number of keys that is worth collecting.</param>
    /// <returns>The engine keys of the run, or null if there is no such run.</returns>
    public KeyRange? TakeCollectable(Timestamp limit, int keysMin)
    {
        lock (_gate)
        {
            VacantRange[] ranges = _ranges;
            for (int first = 0, behind; first < ranges.Length; first = behind)
            {
                behind = first + 1;
                if (!CanCollect(ranges[first]))
                    continue;
                long keyCount = ranges[first].KeyCount;
                for (; behind < ranges.Length && CanCollect(ranges[behind]) && ranges[behind - 1].Touches(ranges[behind]); behind++)
                    keyCount += ranges[behind].KeyCount;
                if (keyCount < keysMin)
                    continue;
                VacantRange[] taken = Array.ConvertAll(ranges[first..behind], static range => range with { IsCollected = true });
                _ranges = [.. ranges[..first], .. taken, .. ranges[behind..]];
                return KeyRange.Between(ranges[first].Start, ranges[behind - 1].End);
            }

            return null;
        }

        bool CanCollect(VacantRange range) => !range.IsCollected && range.Since <= limit;
    }

    private void Note(ReadOnlySpan<byte> encodedBatch, bool isFirst)
    {
        StorageBatchReader reader = new(encodedBatch);
        while (reader.MoveNext())
        {
            if (reader.Kind != StorageOperationKind.Put || MvccKey.SpaceOf(reader.Key) != KeySpace.Version)
                continue;
            if (isFirst)
                Versions.Note(reader.Key);
            if (VersionHeader.IsTombstone(reader.Value))
            {
                if (isFirst)
                    NoteDelete(reader.Key);
            }
            else
            {
                if (isFirst && VersionHeader.HasExpiry(reader.Value))
                    expired.Note(VersionHeader.Read(reader.Value, out _).Expiry, reader.Key[..^MvccKey.SuffixBytes]);
                if (_isWatching)
                    NoteValue(reader.Key);
            }
        }
    }

    private void NoteDelete(ReadOnlySpan<byte> engineKey)
    {
        // The key may be one whose put has split a range.
        if (_ranges is [_, ..] ranges && VacantRange.FindStartingBefore(ranges, engineKey) is >= 0 and int before
            && engineKey[..^MvccKey.SuffixBytes].SequenceEqual(ranges[before].End))
        {
            AddPlace(engineKey);
        }

        if (_deletes == 0 || engineKey.SequenceCompareTo(_lowest.AsSpan(0, _lowestBytes)) < 0)
        {
            if (_lowest.Length < engineKey.Length)
                _lowest = new byte[2 * engineKey.Length];
            engineKey.CopyTo(_lowest);
            _lowestBytes = engineKey.Length;
        }

        if (++_deletes < DeletesPerPlace)
            return;
        _deletes = 0;
        AddPlace(_lowest.AsSpan(0, _lowestBytes));
    }

    private void NoteValue(ReadOnlySpan<byte> engineKey)
    {
        lock (_gate)
        {
            _ranges = Without(_ranges, engineKey);
            if (_survey is not { Values: { } values } survey)
                return;
            if (values.Count < ValuesMax)
                values.Add(engineKey.ToArray());
            else
                survey.Values = null;
        }
    }

    private static VacantRange? Find(VacantRange[] ranges, ReadOnlySpan<byte> engineKey)
    {
        int at = VacantRange.FindStartingBefore(ranges, engineKey);
        return at >= 0 && ranges[at].Contains(engineKey) ? ranges[at] : null;
    }

    // Splits the range around a key. The distribution of its keys is unknown, so each part is assumed to hold half of them.
    private static VacantRange[] Without(VacantRange[] ranges, ReadOnlySpan<byte> engineKey)
    {
        if (Find(ranges, engineKey) is not { } range)
            return ranges;
        int at = Array.IndexOf(ranges, range);
        ReadOnlySpan<byte> prefix = engineKey[..^MvccKey.SuffixBytes];
        VacantRange before = range with { End = prefix.ToArray(), KeyCount = range.KeyCount / 2 },
            after = range with { Start = MvccKey.AfterAllVersions(prefix), KeyCount = range.KeyCount / 2 };
        VacantRange[] parts = before.KeyCount < PartKeysMin ? [] : ranges.Length < RangesMax ? [before, after] : [after];
        return [.. ranges.AsSpan(..at), .. parts, .. ranges.AsSpan((at + 1)..)];
    }

    private static VacantRange[] With(VacantRange[] ranges, VacantRange found)
    {
        int before = VacantRange.FindStartingBefore(ranges, found.Start), at = before + 1;
        if (before >= 0 && ranges[before].Contains(found.Start))
            found = found with { Start = ranges[before].End };
        if (found.Start.AsSpan().SequenceCompareTo(found.End) >= 0)
            return ranges;
        if (before >= 0 && ranges[before].Touches(found) && ranges[before].KeyCount + found.KeyCount <= RangeKeysMax)
        {
            found = Join(ranges[before], found);
            at = before;
        }

        int after = before + 1;
        bool touchesNext = after < ranges.Length && found.Touches(ranges[after]);
        if (touchesNext && found.KeyCount + ranges[after].KeyCount <= RangeKeysMax)
            found = Join(found, ranges[after++]);
        if (found.KeyCount < RangeKeysMin && !touchesNext)
            return ranges;
        ranges = [.. ranges.AsSpan(..at), found, .. ranges.AsSpan(after..)];
        return ranges.Length > RangesMax ? Shrunk(ranges) : ranges;
    }

    // Reduces the number of ranges: drops the collected ones, which no longer slow a scan, and merges adjacent pairs. If too many remain,
    // the smaller half is dropped.
    private static VacantRange[] Shrunk(VacantRange[] all)
    {
        VacantRange[] ranges = Array.FindAll(all, static range => !range.IsCollected);
        List<VacantRange> kept = [];
        for (int i = 0; i < ranges.Length; i++)
        {
            bool joins = i + 1 < ranges.Length && ranges[i].Touches(ranges[i + 1]);
            kept.Add(joins ? Join(ranges[i], ranges[++i]) : ranges[i]);
        }

        if (kept.Count > RangesMax * 3 / 4)
        {
            int[] sizes = [.. kept.Select(static range => range.KeyCount)];
            Array.Sort(sizes);
            kept.RemoveAll(range => range.KeyCount <= sizes[sizes.Length / 2]);
        }

        return [.. kept];
    }

    private static VacantRange Join(VacantRange first, VacantRange second) =>
        new(first.Start, second.End, Timestamp.Later(first.Since, second.Since), first.KeyCount + second.KeyCount);
}
