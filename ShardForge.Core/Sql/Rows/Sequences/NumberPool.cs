using System.Buffers;
using System.Runtime.InteropServices;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>The numbers that a node has drawn for a table's key, among which a row finds one that hashes into a shard (R291).</summary>
/// <remarks>
/// The numbers are kept in the order of the sequence, each with its slot. A row takes the first unused one in its parent's shard, and
/// those that it passes stay for rows in other shards. So evenly spread parents use nearly every number. If they are not, the oldest
/// numbers are dropped, and each row pays for that with an allowance. Beyond the allowance, a row takes the next number wherever it hashes.
/// <code>
/// number   1  2  3  4  5  6        parents in the shards B, B, A, C get 2, 5, 1, 3
/// shard    A  B  C  A  B  C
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

    /// <summary>How many numbers to add next. It begins small, because a node that stops loses the rest.</summary>
    public long BlockSize
    {
        get
        {
            lock (_gate)
                return Math.Clamp(_first + _numbers.Count, BlockMin, BlockMax);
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
    public long? TryTake(ParentPlace? place)
    {
        lock (_gate)
        {
            ref long cursor = ref _cursors[place?.Slot.Value / SlotsPerCursor ?? CursorCount];
            int from = (int)Math.Max(cursor - _first, 0), at = -1;
            Span<int> rest = CollectionsMarshal.AsSpan(_slots)[from..];
            if (place is { Shard: var shard })
                at = rest[..(int)Math.Clamp(_allowed - _first - from, 0, rest.Length)].IndexOfAnyInRange(shard.First, shard.Last);
            if (at < 0 && (place is null || _first + _slots.Count >= _allowed))
                at = rest.IndexOfAnyExcept(Used);
            if (at < 0)
                return null;
            (rest[at], cursor, _allowed) = (Used, _first + from + at + 1, _allowed + (place?.Allowance ?? 1));
            return _numbers[from + at];
        }
    }

    /// <summary>Takes any number that is left, when the sequence has no more.</summary>
    public long? TryTakeLeftover()
    {
        lock (_gate)
        {
            if (CollectionsMarshal.AsSpan(_slots).IndexOfAnyExcept(Used) is not (>= 0 and int at))
                return null;
            _slots[at] = Used;
            return _numbers[at];
        }
    }
}

/// <summary>The slot of a new row's parent, the slots of its shard, and how many numbers the row may use up on average.</summary>
internal readonly record struct ParentPlace(Slot Slot, SlotRange Shard, int Allowance);
