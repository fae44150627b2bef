using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Aggregates;

/// <summary>
/// Accounts for the memory of one aggregation operator's groups, and buffers input for the aggregates whose state grows with each row.
/// </summary>
/// <remarks><code>
/// order by    | group | keys | arguments |   sorted, on disk if necessary, and accumulated at the end
/// distinct    | group | arguments |          a hash set; entries that do not fit are sorted, and accumulated at the end
/// array_agg and similar                      only counted: their results must fit in the session's memory
/// </code>
/// Starting a group after <see cref="FlushBuffered"/> discards all earlier groups.
/// </remarks>
internal sealed class GroupMemory(AggregateCall[] calls, StatementRun run) : IDisposable
{
    private readonly StatementMemory.Share _memory = run.Memory.OpenForHashTable();
    private readonly Waiting?[] _waiting = new Waiting?[calls.Length];
    private readonly List<Accumulator[]>? _groups = Array.TrueForAll(calls, static call => call.IsPlain) ? null : [];

    // The sums of vectors take up to eight bytes for each dimension.
    private readonly long _sumsBytes = calls.Where(static call => call.Function.Result.Format is EmbeddingFormat)
        .Sum(static call => 8L * (call.Arguments is [{ Modifier: > 0 and int known }] ? known : EmbeddingFormat.DimensionsMax / 8));

    private bool _isSettled;

    /// <summary>Whether the memory budget is used up, so that no more groups should be started.</summary>
    public bool IsFull => _memory.IsFull;

    /// <summary>Registers a new group, and returns its number.</summary>
    public int Begin(Accumulator[] accumulators)
    {
        if (_isSettled)
        {
            _memory.Clear();
            _groups?.Clear();
            _isSettled = false;
        }

        _groups?.Add(accumulators);
        return _groups?.Count - 1 ?? 0;
    }

    /// <summary>Accounts for a group that stays in memory alongside the other groups.</summary>
    public void Count(SqlValue[] row) => _memory.Add(StatementMemory.SizeOf(row) + (Accumulator.Bytes * (2 + calls.Length)) + _sumsBytes);

    public void Add(int number, int group, SqlValue[] row)
    {
        AggregateCall call = calls[number];
        Waiting waiting = _waiting[number] ??= new Waiting(call, run);
        (SqlValue[] entry, int[] keys) = (waiting.Entry, waiting.KeyIndexes);
        entry[0] = SqlValue.From((long)group);
        for (int i = 0; i < call.OrderBy.Count; i++)
            entry[1 + i] = call.OrderBy[i].Value.Evaluate(row, run);
        for (int i = 0; i < call.Arguments.Count; i++)
            entry[1 + call.OrderBy.Count + i] = keys[i] >= 0 ? entry[1 + keys[i]] : call.Arguments[i].Evaluate(row, run);
        if (call.OrderBy.Count > 0)
        {
            waiting.Sorter.Add([.. entry]);
        }
        else if (!call.IsDistinct)
        {
            Take(number, entry);
        }
        else if (waiting.Seen.Find(entry, run) is null)
        {
            if (_memory.IsFull)
            {
                waiting.Sorter.Add([.. entry]);
                return;
            }

            waiting.Seen.Add();
            _memory.Add(entry);
            Take(number, entry);
        }
    }

    /// <summary>Feeds all buffered entries to their accumulators.</summary>
    public void FlushBuffered()
    {
        for (int number = 0; number < calls.Length && !_isSettled; number++)
        {
            if (_waiting[number] is not { } waiting)
                continue;
            SqlValue[]? last = null;
            foreach (SqlValue[] entry in waiting.ReadSorted())
            {
                run.Cancellation.ThrowIfCancellationRequested();
                if (!calls[number].IsDistinct || last is null || !waiting.Comparer.Equals(last, entry))
                    Take(number, entry);
                last = entry;
            }

            waiting.Dispose();
            _waiting[number] = null;
        }

        _isSettled = true;
    }

    public void Dispose()
    {
        foreach (Waiting? waiting in _waiting)
            waiting?.Dispose();
        _memory.Dispose();
    }

    private void Take(int number, SqlValue[] entry)
    {
        AggregateCall call = calls[number];
        ReadOnlySpan<SqlValue> arguments = entry.AsSpan(1 + call.OrderBy.Count);
        if (call.Collects)
            _memory.Add(16L + (arguments.IsEmpty ? 0 : arguments[0].HeapBytes) + (arguments.Length > 1 ? arguments[1].HeapBytes : 0));
        _groups![(int)entry[0].Integer][number].Add(arguments, run.Context);
    }

    /// <summary>The buffered entries of one aggregate call.</summary>
    private sealed class Waiting(AggregateCall call, StatementRun run) : IDisposable
    {
        private ExternalSorter? _sorter;

        /// <summary>A scratch buffer for the entry being built.</summary>
        public SqlValue[] Entry { get; } = new SqlValue[1 + call.OrderBy.Count + call.Arguments.Count];

        /// <summary>For each argument, the index of the sort key that is the same expression, or -1. It is evaluated only once.</summary>
        public int[] KeyIndexes { get; } =
            [.. call.Arguments.Select(argument => call.OrderBy.ToList().FindIndex(key => key.Value == argument))];

        public KeyTable Seen => field ??= new(Array.ConvertAll(Order, static key => key.Value));

        public RowComparer Comparer => field ??= new(Order.Select(static key => key.Value.Type));

        public ExternalSorter Sorter => _sorter ??= new(run, Order);

        // With DISTINCT the arguments are sort keys too, so that duplicates are adjacent.
        private SortKey[] Order => field ??=
        [
            SortKey.OfSlot(SqlTypes.Int8, 0), .. call.OrderBy.Select(static (key, i) => key.AtSlot(1 + i)),
            .. call.Arguments.Where(_ => call.IsDistinct).Select((value, i) => SortKey.OfSlot(value.Type, 1 + call.OrderBy.Count + i)),
        ];

        public IEnumerable<SqlValue[]> ReadSorted() => _sorter?.Read() ?? [];

        public void Dispose() => _sorter?.Dispose();
    }
}
