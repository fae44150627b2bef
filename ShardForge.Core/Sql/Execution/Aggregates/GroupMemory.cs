using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Execution.Aggregates;

/// <summary>What the groups of one step hold, and the aggregates that hold more with every row.</summary>
/// <remarks><code>
/// order by    | group | keys | arguments |   sorted, in a file if need be, and added at the end
/// distinct    | group | arguments |          a hash set; what has no room there is sorted, and added at the end
/// array_agg and its kin                      counted: their results have to fit into the session's memory
/// </code>
/// A group that is begun after <see cref="Settle"/> takes the place of all before it.</remarks>
internal sealed class GroupMemory(AggregateCall[] calls, StatementRun run) : IDisposable
{
    private readonly StatementMemory.Share _memory = run.Memory.Open();
    private readonly Waiting?[] _waiting = new Waiting?[calls.Length];
    private readonly List<Accumulator[]>? _groups = Array.TrueForAll(calls, static call => call.IsPlain) ? null : [];
    private bool _isSettled;

    /// <summary>No more groups should be begun.</summary>
    public bool IsFull => _memory.IsFull;

    /// <returns>The number of the group.</returns>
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

    /// <summary>Counts a group that stays in memory beside others.</summary>
    public void Count(SqlValue[] row) => _memory.Add(StatementMemory.SizeOf(row) + (Accumulator.Bytes * (2 + calls.Length)));

    public void Add(int number, int group, SqlValue[] row)
    {
        AggregateCall call = calls[number];
        Waiting waiting = _waiting[number] ??= new Waiting(call, run);
        SqlValue[] entry = waiting.Entry;
        entry[0] = SqlValue.From((long)group);
        for (int i = 0; i < call.OrderBy.Count; i++)
            entry[1 + i] = call.OrderBy[i].Value.Evaluate(row, run);
        for (int i = 0; i < call.Arguments.Count; i++)
            entry[1 + call.OrderBy.Count + i] = call.Arguments[i].Evaluate(row, run);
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

    /// <summary>Gives the aggregates all that has waited.</summary>
    public void Settle()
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
            _memory.Add(16L + arguments[0].HeapBytes + (arguments.Length > 1 ? arguments[1].HeapBytes : 0));
        _groups![(int)entry[0].Integer][number].Add(arguments, run.Context);
    }

    /// <summary>The entries of one call.</summary>
    private sealed class Waiting(AggregateCall call, StatementRun run) : IDisposable
    {
        private ExternalSorter? _sorter;

        /// <summary>The one that is being made.</summary>
        public SqlValue[] Entry { get; } = new SqlValue[1 + call.OrderBy.Count + call.Arguments.Count];

        public KeyTable Seen => field ??= new(Array.ConvertAll(Order, static key => key.Value));

        public RowComparer Comparer => field ??= new(Order.Select(static key => key.Value.Type));

        public ExternalSorter Sorter => _sorter ??= new(run, Order);

        // With DISTINCT by the arguments too, so that equal ones come together.
        private SortKey[] Order => field ??=
        [
            SortKey.OfPlace(SqlTypes.Int8, 0), .. call.OrderBy.Select(static (key, i) => key.AtPlace(1 + i)),
            .. call.Arguments.Where(_ => call.IsDistinct).Select((value, i) => SortKey.OfPlace(value.Type, 1 + call.OrderBy.Count + i)),
        ];

        public IEnumerable<SqlValue[]> ReadSorted() => _sorter?.Read() ?? [];

        public void Dispose() => _sorter?.Dispose();
    }
}
