using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>
/// A merge join of two inputs that are sorted by one key, ascending with NULLs last. Buffers only the right rows of the current key.
/// </summary>
/// <remarks>If <paramref name="isOuter"/> is true, unmatched left rows are returned too.</remarks>
internal sealed class MergeJoinNode(PlanNode left, BoundExpression leftKey, JoinSide right, IReadOnlyList<BoundExpression> conditions,
    bool isOuter) : PlanNode, IKeyedJoin
{
    public override IReadOnlyList<PlanNode> Inputs => [left, right.Node];

    public override IEnumerable<BoundExpression?> Reads => [leftKey, .. right.Keys, .. conditions];

    public BoundExpression[] Keys => [leftKey];

    public JoinSide Side => right;

    public IReadOnlyList<BoundExpression> Conditions => conditions;

    public override IEnumerable<(PlanNode Input, IReadOnlyList<SortKey> Order)> RequiredOrders =>
        [(left, [SortKey.Ascending(leftKey)]), (right.Node, [SortKey.Ascending(right.Keys[0])])];

    public override string Describe() => isOuter ? "Merge Left Join" : "Merge Join";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SortKey order = SortKey.Ascending(right.Keys[0]);
        KeyGroups groups = new(OrderCheck.Apply(right.Node.ReadAsync(run, seed), [order], run), order, run);
        await using ConfiguredAsyncDisposable ending = groups.ConfigureAwait(false);
        await foreach (List<SqlValue[]> rows in left.ReadAsync(run, seed).ConfigureAwait(false))
        {
            List<SqlValue[]> joined = [];
            foreach (SqlValue[] row in rows)
            {
                SqlValue key = leftKey.Evaluate(row, run);
                RowBuffer? group = key.IsNull ? null : await groups.SeekAsync(key).ConfigureAwait(false);
                foreach (SqlValue[] both in Match(row, group, run))
                {
                    joined.Add(both);
                    if (joined.Count < BatchRowsMax)
                        continue;
                    yield return joined;
                    joined = [];
                }
            }

            if (joined.Count > 0)
                yield return joined;
        }
    }

    private IEnumerable<SqlValue[]> Match(SqlValue[] row, RowBuffer? group, StatementRun run)
    {
        bool isAlone = true;
        for (long position = 0; group?.Read(ref position) is { } matches;)
        {
            foreach (SqlValue[] match in matches)
            {
                SqlValue[] both = Copy(row);
                foreach (int place in right.Slots)
                    both[place] = match[place];
                if (!FilterNode.Holds(conditions, both, run))
                    continue;
                isAlone = false;
                yield return both;
            }
        }

        if (isAlone && isOuter)
            yield return row;
    }

    /// <summary>Walks over the right input, one key at a time.</summary>
    private sealed class KeyGroups(IAsyncEnumerable<List<SqlValue[]>> source, SortKey order, StatementRun run) : IAsyncDisposable
    {
        private readonly IAsyncEnumerator<List<SqlValue[]>> _source = source.GetAsyncEnumerator(run.Cancellation);
        private List<SqlValue[]>? _batch = [];
        private int _next;
        private SqlValue _key;
        private RowBuffer? _group;

        /// <summary>Advances to a key and returns its rows, or null if there are none. Keys must be requested in ascending order.</summary>
        public async ValueTask<RowBuffer?> SeekAsync(SqlValue key)
        {
            if (order.Compare(_key, key) == 0)
                return _group;
            Invariant.Check(_key.IsNull || order.Compare(_key, key) < 0);
            _group?.Dispose();
            (_key, _group) = (key, null);
            while (_batch is not null)
            {
                while (CompareNext() < 0)
                    _next++;
                int first = _next;
                while (CompareNext() == 0)
                    _next++;
                if (_next > first)
                    (_group ??= new RowBuffer(run)).Add(_batch[first.._next]);
                if (_next < _batch.Count)
                    break;
                (_batch, _next) = (await _source.MoveNextAsync().ConfigureAwait(false) ? _source.Current : null, 0);
            }

            return _group;
        }

        private int CompareNext() => _next == _batch!.Count ? 1 : order.Compare(order.Value.Evaluate(_batch[_next], run), _key);

        public ValueTask DisposeAsync()
        {
            _group?.Dispose();
            return _source.DisposeAsync();
        }
    }
}
