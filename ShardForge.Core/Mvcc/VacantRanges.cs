using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>
/// What a replica knows of ranges in which everything was deleted, so that a scan steps over a million taken elements of a queue at once.
/// In memory; forgotten, it costs time and nothing else.
/// </summary>
/// <remarks><code>
/// apply loop   BeginGroup(batch) ─► engine has the batch ─► EndGroup(batch)        values take their key out of its range; some of the deleted keys become places
/// survey       place ─► BeginSurvey ─► look at the engine ─► EndSurvey             a range is added, without the keys that got a value meanwhile
/// reader       engine snapshot ─► Ranges
/// </code>
/// A range is right for a reader because a value takes its key out before the engine has it, and the reader looks at the ranges after it
/// has taken its snapshot.
/// <para>A survey may begin while a group is on its way into the engine: neither is the group in what the survey sees, nor was the survey
/// there when the group was noted. So it counts groups when it begins, after it can be seen; <see cref="EndGroup"/> notes that group once
/// more, and before that the survey is of no use. A group that begins later sees the survey (each writes its own mark and then reads the
/// other's, with a fence between: Dekker 1965).</para>
/// Threads: one applies, one surveys, any number read.</remarks>
/// <param name="expired">Is told of values that expire: they are met on the same walk over what is applied.</param>
internal sealed class VacantRanges(ExpiredValues expired)
{
    /// <summary>
    /// User keys in a range at most. A read below the newest delete of a range has to step over all of it, so it must not grow with the
    /// queue.
    /// </summary>
    public const int RangeKeysMax = 4_096;

    // Fewer are stepped over in the time that it takes to look for them.
    private const int RangeKeysMin = 32;
    private const int RangesMax = 1_024, PlacesMax = 1_024, ValuesMax = 4_096;

    // Of so many deleted keys the lowest is looked at: what else was deleted beside it lies behind it, and deletes all over a large shard
    // do not cost a read each.
    private const int DeletesPerPlace = 64;

    private readonly Lock _gate = new();
    private readonly Queue<byte[]> _places = new();
    private volatile VacantRange[] _ranges = [];        // disjoint and ascending; replaced, never changed
    private Survey? _survey;
    private volatile bool _isWatching;                  // there are ranges, or a survey: values have to be noted
    private long _groupsBegun, _groupsEnded;
    private bool _hasSurveyor;
    private byte[]? _resume;                            // the next place: there a survey was cut

    // Of the apply loop.
    private byte[] _lowest = new byte[64];
    private int _lowestBytes, _deletes;

    /// <summary>Take it after the snapshot of the engine that it is used with.</summary>
    public VacantRange[] Ranges => _ranges;

    /// <summary>A look at the engine that is under way.</summary>
    public sealed class Survey
    {
        public const long NotCounted = -1;

        /// <summary>Groups that had begun by then.</summary>
        public long GroupsBegun { get; set; } = NotCounted;

        /// <summary>Engine keys that got a value meanwhile; null: too many did.</summary>
        public List<byte[]>? Values { get; set; } = [];
    }

    /// <summary>The engine is about to get a batch. By the apply loop.</summary>
    public void BeginGroup(ReadOnlySpan<byte> encodedBatch)
    {
        Interlocked.Increment(ref _groupsBegun);
        Note(encodedBatch, isFirst: true);
    }

    /// <summary>The engine has the batch.</summary>
    /// <returns>There are places to look at.</returns>
    public bool EndGroup(ReadOnlySpan<byte> encodedBatch)
    {
        Interlocked.MemoryBarrier();
        if (_isWatching && Volatile.Read(ref _survey) is { } survey
            && (survey.GroupsBegun == _groupsBegun || survey.GroupsBegun == Survey.NotCounted))
            Note(encodedBatch, isFirst: false);
        Volatile.Write(ref _groupsEnded, _groupsBegun);
        return _places.Count > 0 || Volatile.Read(ref _resume) is not null;
    }

    /// <summary>A scan has stepped over many deleted keys from here on.</summary>
    public void AddPlace(ReadOnlySpan<byte> engineKey)
    {
        lock (_gate)
        {
            if (_places.Count < PlacesMax)
                _places.Enqueue(engineKey[..^MvccKey.SuffixBytes].ToArray());
        }
    }

    /// <summary>The engine has another content.</summary>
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

    /// <summary>One at a time looks at the engine.</summary>
    public bool TryBecomeSurveyor()
    {
        lock (_gate)
            return !_hasSurveyor && (_hasSurveyor = _places.Count > 0 || _resume is not null);
    }

    /// <summary>The next place to look at. False: there is none, and the caller is surveyor no more.</summary>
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

    /// <summary>Puts a place before all others.</summary>
    public void Resume(byte[] place)
    {
        lock (_gate)
            _resume = place;
    }

    /// <summary>Gives up being surveyor; the places stay.</summary>
    /// <returns>Somebody may go on at once: no group has to end before.</returns>
    public bool LeaveSurvey(Survey? waiting)
    {
        lock (_gate)
        {
            _hasSurveyor = false;
            return waiting is null || Volatile.Read(ref _groupsEnded) >= waiting.GroupsBegun;
        }
    }

    /// <summary>
    /// Where the range before a place ends, at which a look at that place had better begin: then no gap stays between the two. None: the
    /// place itself.
    /// </summary>
    public byte[] BehindLastBefore(byte[] place)
    {
        VacantRange[] ranges = _ranges;
        int before = VacantRange.FindStartingBefore(ranges, place);
        return before < 0 ? place : ranges[before].End;
    }

    /// <summary>Where the next range begins; null: there is none.</summary>
    public byte[]? StartOfNext(byte[] from)
    {
        VacantRange[] ranges = _ranges;
        int next = VacantRange.FindStartingBefore(ranges, from) + 1;
        return next < ranges.Length ? ranges[next].Start : null;
    }

    /// <summary>Call it before the engine is looked at.</summary>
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

    /// <summary>Adds what was found.</summary>
    /// <returns>False: a group that was on its way is not in the engine yet, or the content is another one. Nothing was added.</returns>
    public bool EndSurvey(Survey survey, VacantRange found)
    {
        lock (_gate)
        {
            bool counts = _survey == survey && survey.Values is not null && Volatile.Read(ref _groupsEnded) >= survey.GroupsBegun;
            if (_survey == survey)
                Volatile.Write(ref _survey, null);
            if (counts)
            {
                // Readers take no lock: none may see the range before the values have left it.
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
    /// Finds ranges that follow each other and that no read of the history sees into any more: what lies there can be collected. Each once;
    /// scans go on stepping over them meanwhile.
    /// </summary>
    /// <param name="limit">The limit of history (R28).</param>
    /// <param name="keysMin">Fewer keys are not worth it.</param>
    /// <returns>From the first of them to the last; null: there are none.</returns>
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
            if (VersionHeader.IsDeleteMark(reader.Value))
            {
                if (isFirst)
                    NoteDelete(reader.Key);
            }
            else
            {
                if (isFirst && VersionHeader.HasExpiry(reader.Value))
                    expired.Note(VersionHeader.Read(reader.Value, out _).Expiry);
                if (_isWatching)
                    NoteValue(reader.Key);
            }
        }
    }

    private void NoteDelete(ReadOnlySpan<byte> engineKey)
    {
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

    // How the keys of a range lie in it is not known: each part counts with half of them.
    private static VacantRange[] Without(VacantRange[] ranges, ReadOnlySpan<byte> engineKey)
    {
        if (Find(ranges, engineKey) is not { } range)
            return ranges;
        int at = Array.IndexOf(ranges, range);
        ReadOnlySpan<byte> prefix = engineKey[..^MvccKey.SuffixBytes];
        VacantRange before = range with { End = prefix.ToArray(), KeyCount = range.KeyCount / 2 },
            after = range with { Start = MvccKey.Behind(prefix), KeyCount = range.KeyCount / 2 };
        VacantRange[] parts = before.KeyCount < RangeKeysMin ? [] : ranges.Length < RangesMax ? [before, after] : [after];
        return [.. ranges[..at], .. parts, .. ranges[(at + 1)..]];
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

        if (found.KeyCount < RangeKeysMin)
            return ranges;
        ranges = [.. ranges[..at], found, .. ranges[(before + 1)..]];
        return ranges.Length > RangesMax ? Shrunk(ranges) : ranges;
    }

    // What is collected costs a scan nothing any more. Neighbours become one, two by two; where that does not help, the smaller half goes.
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
