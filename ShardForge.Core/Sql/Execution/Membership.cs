using ShardForge.Sql.Execution.Joins;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>The rows of an uncorrelated query behind IN in a hash table, so that each outer row costs one probe.</summary>
/// <remarks><paramref name="keys"/>: the outer sides of the equalities.</remarks>
internal sealed class Membership(JoinTable table, BoundExpression[] keys) : IDisposable
{
    private readonly SqlValue[] _key = new SqlValue[keys.Length];

    /// <returns>Null: the comparison is of another kind.</returns>
    public static async ValueTask<Membership?> TryBuildAsync(Subquery query, SqlValue[] row, StatementRun run)
    {
        List<BoundExpression> parts = Conjunction.Split(query.Comparison!);
        if (query.Kind != SubqueryKind.Any
            || !parts.TrueForAll(static part => part is FunctionValue { Operands: [var left, var right] } call
            && new Comparison(left, call.Function.Name, right).IsHashable))
            return null;
        JoinSide side = new(query.Query.Node, [.. parts.Select(static part => part.Operands[1])], []);
        return new Membership(await JoinTable.BuildAsync(side, keepsNullKeys: true, keepsOrder: false, run, row).ConfigureAwait(false),
            [.. parts.Select(static part => part.Operands[0])]);
    }

    /// <summary>Unknown where only a NULL stands in the way of an answer.</summary>
    public SqlValue Find(SqlValue[] row, StatementRun run)
    {
        bool isComplete = JoinTable.TryEvaluate(keys, row, run, _key);
        if (isComplete && table.Find(_key).MoveNext())
            return SqlValue.From(true);
        bool isUnknown = table.Count > 0 && (!isComplete || table.HasNullKey) && (keys.Length == 1 || table.Entries.Any(MayMatch));
        return isUnknown ? SqlValue.Null : SqlValue.From(false);
    }

    private bool MayMatch(SqlValue[] entry) => Enumerable.Range(0, keys.Length)
        .All(i => entry[i].IsNull || _key[i].IsNull || keys[i].Type.Format.Compare(entry[i], _key[i]) == 0);

    public void Dispose() => table.Dispose();
}
