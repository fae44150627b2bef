using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Finds the values of a replica whose expiry (TTL) has passed (R27).</summary>
/// <remarks>
/// <para>The keys of the values that expire next are kept in memory, and each costs one read when its time comes. Of the others, only the
/// earliest expiry and the range of their keys are kept. When that expiry is due, a search scans the range in bounded steps, and so finds
/// the next keys to keep.</para>
/// <para>There is no index by expiry: it would add a second entry to every write with a TTL, and a full scan to every split. Threads: the
/// apply loop reports expiries while one other thread searches.</para>
/// </remarks>
internal sealed class ExpiredValues
{
    private const int KnownKeysMax = 1_024, KnownKeyBytesMax = 512;

    private static readonly Comparer<Known> s_byExpiry = Comparer<Known>.Create(static (left, right) => left.Expiry != right.Expiry
        ? left.Expiry.CompareTo(right.Expiry) : left.Prefix.AsSpan().SequenceCompareTo(right.Prefix));

    // The rows of users' tables, whose ids begin at 100, never expire. Those of some system tables do: notifications and row traces.
    private static readonly byte[]
        s_userTables = [(byte)KeySpace.Namespace, (byte)KeyNamespace.Tables, (byte)KeySpace.Version, 0x81, 100],
        s_behindTables = [(byte)KeySpace.Namespace, (byte)KeyNamespace.Tables + 1];

    private readonly Lock _gate = new();
    private readonly SortedSet<Known> _known = new(s_byExpiry);
    private ExpiringRange? _others;        // the values that are not among the known ones
    private ExpiringRange? _searched;      // what is left of the search in progress

    /// <summary>Whether an expiry has been recorded since the last reset.</summary>
    public bool HasNoted { get; private set; }

    /// <summary>Whether the engine may hold values with an expiry.</summary>
    public bool HasAny => IsDue(Timestamp.Max);

    /// <summary>Starts over for an engine whose content is unknown. If it may hold expiring values, a search is due at once.</summary>
    /// <param name="hasExpiring">Whether a value with an expiry was ever written to the engine.</param>
    public void Reset(bool hasExpiring)
    {
        lock (_gate)
        {
            _known.Clear();
            (HasNoted, _searched) = (false, null);
            _others = hasExpiring ? new ExpiringRange(Earliest: default, First: [], Last: [byte.MaxValue]) : null;
        }
    }

    /// <summary>Records that the engine holds a version that expires at a timestamp.</summary>
    /// <param name="expiry">The timestamp.</param>
    /// <param name="prefix">The version's engine key without its suffix.</param>
    public void Note(Timestamp expiry, ReadOnlySpan<byte> prefix)
    {
        lock (_gate)
        {
            HasNoted = true;
            if (prefix.Length > KnownKeyBytesMax || (_known.Count >= KnownKeysMax && expiry >= _known.Max.Expiry))
            {
                NoteOtherLocked(expiry, prefix);
            }
            else if (_known.Add(new Known(expiry, prefix.ToArray())) && _known.Count > KnownKeysMax && _known.Max is var latest)
            {
                NoteOtherLocked(latest.Expiry, latest.Prefix);
                _known.Remove(latest);
            }
        }
    }

    /// <summary>Whether a search is in progress, or the earliest known expiry has passed.</summary>
    public bool IsDue(Timestamp now)
    {
        lock (_gate)
            return _searched is not null || _others?.Earliest <= now || (_known.Count > 0 && _known.Min.Expiry <= now);
    }

    /// <summary>Reads the known keys that are due, and runs the next step of a search if one is due.</summary>
    /// <param name="engine">The engine to read.</param>
    /// <param name="now">Values that expire at or before this timestamp are returned.</param>
    /// <param name="entriesMax">The number of versions after which the step stops.</param>
    /// <param name="isHidden">Returns true for an engine key that belongs to another shard since a split.</param>
    /// <returns>The engine keys of the newest versions that have expired. The caller notes again those that it does not delete.</returns>
    public SortedSet<byte[]> Find(IStorageEngine engine, Timestamp now, int entriesMax, Func<ReadOnlySpan<byte>, bool> isHidden)
    {
        // Take both before reading the engine, so that expiries applied from now on are remembered for the next call.
        Known[] due;
        ExpiringRange? searched;
        lock (_gate)
        {
            due = [.. _known.TakeWhile(each => each.Expiry <= now)];
            _known.ExceptWith(due);
            if (_searched is null && _others?.Earliest <= now)
                (_searched, _others) = (_others, null);
            searched = _searched;
        }

        SortedSet<byte[]> expired = new(Comparer<byte[]>.Create(static (left, right) => left.AsSpan().SequenceCompareTo(right)));
        try
        {
            foreach (Known known in due)
            {
                using IStorageIterator versions = engine.Scan(KeyRange.Prefix(known.Prefix));
                if (versions.MoveNext())
                    Examine(versions.Key, versions.Value);
            }

            byte[]? next = searched is null ? null : Search(searched);
            lock (_gate)
                _searched = ReferenceEquals(_searched, searched) && next is not null ? searched! with { First = next } : null;
            return expired;
        }
        catch
        {
            Array.ForEach(due, known => Note(known.Expiry, known.Prefix));
            throw;
        }

        // Returns the key at which the next step begins, or null at the end.
        byte[]? Search(ExpiringRange span)
        {
            using SpaceCursor versions = new(engine, KeySpace.Version);
            byte[] last = new byte[64];
            int lastBytes = 0;
            bool any = span.First is [] ? versions.MoveNext() : versions.Seek(span.First);
            for (int i = 0; any; i++, any = versions.MoveNext())
            {
                if (IsOfUserTable(versions.Key) && !versions.Seek(s_behindTables))
                    break;

                // Only the newest version of a key matters, and that version sorts first.
                ReadOnlySpan<byte> prefix = versions.Key[..^MvccKey.SuffixBytes];
                if (prefix.SequenceEqual(last.AsSpan(0, lastBytes)))
                    continue;
                if (prefix.SequenceCompareTo(span.Last) > 0)
                    break;
                if (i >= entriesMax)
                    return prefix.ToArray();
                if (last.Length < prefix.Length)
                    last = new byte[2 * prefix.Length];
                prefix.CopyTo(last);
                lastBytes = prefix.Length;
                Examine(versions.Key, versions.Value);
            }

            return null;
        }

        void Examine(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            if (!VersionHeader.HasExpiry(value) || isHidden(key))
                return;
            Timestamp expiry = VersionHeader.Read(value, out _).Expiry;
            if (expiry > now)
                Note(expiry, key[..^MvccKey.SuffixBytes]);
            else
                expired.Add(key.ToArray());
        }
    }

    private static bool IsOfUserTable(ReadOnlySpan<byte> key) =>
        key.SequenceCompareTo(s_userTables) >= 0 && key.SequenceCompareTo(s_behindTables) < 0;

    private void NoteOtherLocked(Timestamp expiry, ReadOnlySpan<byte> prefix)
    {
        bool isFirst = _others is null || prefix.SequenceCompareTo(_others.First) < 0;
        bool isLast = _others is null || prefix.SequenceCompareTo(_others.Last) > 0;
        if (isFirst || isLast || expiry < _others!.Earliest)
        {
            _others = new ExpiringRange(Timestamp.Earlier(expiry, _others?.Earliest ?? expiry),
                isFirst ? prefix.ToArray() : _others!.First, isLast ? prefix.ToArray() : _others!.Last);
        }
    }

    private readonly record struct Known(Timestamp Expiry, byte[] Prefix);

    /// <summary>A range of engine keys without their suffixes, with both ends, and the earliest expiry in it.</summary>
    private sealed record ExpiringRange(Timestamp Earliest, byte[] First, byte[] Last);
}
