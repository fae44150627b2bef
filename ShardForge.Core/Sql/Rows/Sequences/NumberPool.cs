using System.Buffers;
using System.Runtime.InteropServices;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>The numbers that a node has drawn for a table's key, among which a row finds one that hashes into a shard (R291).</summary>
/// <remarks>
/// The numbers are kept in the order of the sequence, each with its slot. A row takes the first unused one in its parent's shard, and
/// those that it passes stay for rows in other shards. So evenly spread parents use nearly every number. If they are not, the oldest
/// numbers are dropped, and each row pays for that with an allowance. Beyond the allowance, a row takes the next number wherever it hashes.
/// <para>Order comes before the shard. The children of one parent get rising numbers, and so do the rows of one transaction.</para>
/// <code>
/// number   1  2  3  4  5  6  7  8  9        four transactions with parents in the shards B, B, A, C get 2, 5, 1, 3
/// shard    A  B  C  A  B  C  A  B  C        one transaction with these four rows gets 2, 5, 7, 9
/// </code>
/// Thread-safe.
/// </remarks>
internal sealed class NumberPool
{
    /// <summary>The most numbers that are kept, and the allowance of a new pool.</summary>
    public const int NumbersMax = 8_192;

    private const int BlockMin = 32, BlockMax = 1_024, Used = -1, SlotsPerCursor = 256, CursorCount = Slot.Count / SlotsPerCursor;

    private readonly Lock _gate = new();
    private readonly List<long> _numbers = [];
    private readonly List<int> _slots = [];

    // A position counts all numbers that were ever added. The children of one parent get theirs at rising positions, and the last cursor
    // is that of the rows without a parent.
    private readonly long[] _cursors = new long[CursorCount + 1];
    private long _first, _allowed = NumbersMax;

    // The position after the highest number that was taken, the first that may still be taken, and the first since the last drop.
    private long _taken, _floor, _begun;
    private long _dropCount;

    /// <summary>How many numbers to add next. It begins small, because a node that stops and <see cref="Drop"/> lose the rest.</summary>
    public long BlockSize
    {
        get
        {
            lock (_gate)
                return Math.Clamp(End - _begun, End + BlockMin <= _allowed ? BlockMin : 1, BlockMax);
        }
    }

    public long DropCount => Interlocked.Read(ref _dropCount);

    /// <summary>Whether the sequence has few numbers left, so that rows pass none.</summary>
    public bool IsNearEnd { get; set; }

    private long End => _first + _numbers.Count;

    /// <summary>Drops all numbers, because a session of this node has drawn a later one from the sequence itself.</summary>
    public void Drop()
    {
        lock (_gate)
        {
            _begun = _first = End;
            _numbers.Clear();
            _slots.Clear();
            Interlocked.Increment(ref _dropCount);
        }
    }

    /// <summary>Adds a block, unless the pool was dropped since it was requested. The caller may then use only its first number.</summary>
    public bool TryAdd(NumberRun numbers, long dropCount)
    {
        lock (_gate)
        {
            if (dropCount == _dropCount)
                Add(numbers);
            else
                _begun = _first += numbers.Count - 1;
            return dropCount == _dropCount;
        }
    }

    public void Add(NumberRun numbers)
    {
        ArrayBufferWriter<byte> key = new(16);
        lock (_gate)
        {
            for (; numbers.Count > 0; numbers = numbers.Split(1).Left)
            {
                key.ResetWrittenCount();
                KeyEncoding.AppendInteger(key, numbers.First);
                _numbers.Add(numbers.First);
                _slots.Add(Slot.OfPartitionKey(key.WrittenSpan).Value);
            }

            int dropped = Math.Max(Math.Max(CollectionsMarshal.AsSpan(_slots).IndexOfAnyExcept(Used), 0), _slots.Count - NumbersMax);
            _numbers.RemoveRange(0, dropped);
            _slots.RemoveRange(0, dropped);
            _first += dropped;
        }
    }

    /// <summary>Takes a number for a row, or returns null if more have to be added first.</summary>
    /// <param name="place">Where the row's parent is, or null for the next number wherever it hashes.</param>
    /// <param name="use">What the row's transaction has taken before.</param>
    public long? TryTake(ParentPlace? place, PoolUse? use = null)
    {
        lock (_gate)
        {
            ref long cursor = ref _cursors[place?.Slot.Value / SlotsPerCursor ?? CursorCount];
            int from = IndexOf(Math.Max(Math.Max(cursor, _floor), use?.Next ?? 0)), at = -1;
            Span<int> rest = CollectionsMarshal.AsSpan(_slots)[from..];

            // A bulk load under many parents would pass as many numbers for each row as there are shards.
            SlotRange? wanted = IsNearEnd || use?.Passed >= BlockMax ? null : place?.Shard;
            if (wanted is { } shard)
                at = rest[..(int)Math.Clamp(_allowed - _first - from, 0, rest.Length)].IndexOfAnyInRange(shard.First, shard.Last);
            if (at < 0 && (wanted is null || End >= _allowed))
                at = rest.IndexOfAnyExcept(Used);
            if (at < 0)
                return null;
            cursor = _first + from + at + 1;
            use?.Note(cursor, place?.Shard, passed: at);
            return Take(from + at, place?.Allowance ?? 1);
        }
    }

    /// <summary>Takes a number for a row whose parent is not known yet. It is above all earlier ones, and below all later ones.</summary>
    public long? TryTakeAfterAll()
    {
        lock (_gate)
        {
            int at = IndexOf(_taken);
            if (at == _numbers.Count)
                return null;
            _floor = _first + at + 1;
            return Take(at, allowance: 1);
        }
    }

    private int IndexOf(long position) => (int)Math.Max(position - _first, 0);

    private long Take(int at, int allowance)
    {
        (_slots[at], _taken, _allowed) = (Used, Math.Max(_taken, _first + at + 1), _allowed + allowance);
        return _numbers[at];
    }
}

/// <summary>What one transaction has taken from a <see cref="NumberPool"/>.</summary>
internal sealed class PoolUse
{
    private SlotRange? _firstShard;
    private bool _hasSeveralShards;

    /// <summary>The position after that of its last number.</summary>
    public long Next { get; private set; }

    /// <summary>How many numbers its rows have passed since their parents are in more than one shard.</summary>
    public long Passed { get; private set; }

    public void Note(long next, SlotRange? shard, int passed)
    {
        _hasSeveralShards |= shard is not null && shard != (_firstShard ??= shard);
        (Next, Passed) = (next, Passed + (_hasSeveralShards ? passed : 0));
    }
}

/// <summary>The slot of a new row's parent, the slots of its shard, and how many numbers the row may use up on average.</summary>
internal readonly record struct ParentPlace(Slot Slot, SlotRange Shard, int Allowance);
