using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>A hashed uncorrelated IN subquery, which costs one probe for each outer row.</summary>
/// <remarks><paramref name="keys"/> are the outer operands of the equalities.</remarks>
internal sealed class HashedInList(JoinTable table, BoundExpression[] keys) : IDisposable
{
    private readonly SqlValue[] _key = new SqlValue[keys.Length];

    /// <summary>Runs the subquery and hashes its rows. Returns null unless the comparison is ANY with hashable equalities.</summary>
    public static async ValueTask<HashedInList?> TryBuildAsync(Subquery query, SqlValue[] row, StatementRun run)
    {
        List<BoundExpression> parts = Conjunction.Split(query.Comparison!);
        if (query.Kind != SubqueryKind.Any
            || !parts.TrueForAll(static part => part is FunctionValue { Operands: [var left, var right] } call
            && new Comparison(left, call.Function.Name, right).IsHashable))
            return null;
        JoinSide side = new(query.Query.Node, [.. parts.Select(static part => part.Operands[1])], []);
        return new HashedInList(await JoinTable.BuildAsync(side, keepsNullKeys: true, keepsOrder: false, run, row).ConfigureAwait(false),
            [.. parts.Select(static part => part.Operands[0])]);
    }

    /// <summary>Evaluates IN for an outer row. The result is NULL if no row matches but some comparison is NULL.</summary>
    public SqlValue Find(SqlValue[] row, StatementRun run)
    {
        bool isComplete = JoinTable.TryEvaluate(keys, row, run, _key);
        if (isComplete && table.Find(_key).MoveNext())
            return SqlValue.From(true);
        bool isUnknown = table.Count > 0 && (!isComplete || table.HasNullKey)
            && (keys.Length == 1 || table.ReadAll().Any(each => MayMatch(each.Entry)));
        return isUnknown ? SqlValue.Null : SqlValue.From(false);
    }

    private bool MayMatch(SqlValue[] entry) => Enumerable.Range(0, keys.Length)
        .All(i => entry[i].IsNull || _key[i].IsNull || keys[i].Type.Format.Compare(entry[i], _key[i]) == 0);

    public void Dispose() => table.Dispose();
}
