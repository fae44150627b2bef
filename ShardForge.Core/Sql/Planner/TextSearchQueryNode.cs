using System.Runtime.InteropServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Planner;

/// <summary>Runs the query that <c>ts_stat</c> or <c>ts_rewrite</c> gets as a string, at the caller's snapshot.</summary>
internal sealed class TextSearchQueryNode(string function, BoundExpression[] arguments, int slot) : PlanNode
{
    public const string Statistics = "ts_stat";
    public const string Rewrite = "ts_rewrite";

    private const int BytesPerWord = 256;

    private static readonly SqlType[] s_statistics = [SqlTypes.Text, SqlTypes.Int4, SqlTypes.Int4];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, SqlTypes.Unknown)];

    public override string Describe() => function;

    /// <summary>Adds the step to a scope, and returns its result: the rewritten query, or an array of the rows of the statistics.</summary>
    public static SlotValue Bind(PlanContext plan, string function, BoundExpression[] arguments, Scope scope)
    {
        SqlType type = function == Rewrite ? SqlTypes.TsQuery : SqlTypes.Record.Array;
        (int slot, int result) = (plan.Layout.Allocate(), plan.Layout.Allocate());
        plan.HasWaitingCall = true;
        QueryPlan query = new(new TextSearchQueryNode(function, arguments, slot),
            [new OutputColumn(function, new SlotValue(type, TypeModifier.None, slot))], IsCorrelated: true);
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, result) { Arguments = arguments });
        return new SlotValue(type, TypeModifier.None, result);
    }

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        SqlValue[] values = RowComparer.KeyOf(arguments, seed, run);
        row[slot] = Array.Exists(values, static value => value.IsNull) ? SqlValue.Null
            : await (function == Rewrite ? RewriteAsync(values, run) : CountAsync(values, run)).ConfigureAwait(false);
        yield return [row];
    }

    private async Task<SqlValue> RewriteAsync(SqlValue[] values, StatementRun run)
    {
        TsNode? query = TsQuery.Of(values[0]).Root;
        await ReadAsync(values[1].Text, [SqlTypes.TsQuery, SqlTypes.TsQuery], run, rows => query = TsRewrite.Apply(query,
            rows.Select(static row => (TsQuery.Of(row[0]).Root, TsQuery.Of(row[1]).Root)), sortsResult: true)).ConfigureAwait(false);
        return TsQuery.ToValue(TsRewrite.Apply(query, [], sortsResult: true));
    }

    private async Task<SqlValue> CountAsync(SqlValue[] values, StatementRun run)
    {
        int weights = (values is [_, var letters] ? letters.Text : "").Select(TsWeights.Of).Where(static weight => weight >= 0)
            .Aggregate(0, static (all, weight) => all | (1 << weight));
        using StatementMemory.Share memory = run.Memory.Open();
        Dictionary<string, (int Documents, int Entries)> words = new(StringComparer.Ordinal);
        await ReadAsync(values[0].Text, [SqlTypes.TsVector], run, rows =>
        {
            int before = words.Count;
            foreach (SqlValue[] row in rows)
                Count(new TsVector(row[0].Bytes), weights, words);
            memory.Add((long)(words.Count - before) * BytesPerWord);
        }).ConfigureAwait(false);
        return Cell.Array(SqlTypes.Record, words.OrderByDescending(static each => each.Key, Comparer<string>.Create(
            static (left, right) => Texts.Compare(left, right))).Select(static each => SqlValue.From(
                new SqlRecord(s_statistics, [Cell.Text(each.Key), Cell.Number(each.Value.Documents), Cell.Number(each.Value.Entries)]))));
    }

    private static void Count(TsVector vector, int weights, Dictionary<string, (int Documents, int Entries)> words)
    {
        for (int i = 0; i < vector.Count; i++)
        {
            int entries = weights == 0 && vector.PositionsAt(i).IsEmpty ? 1 : 0;
            foreach (TsPosition each in vector.PositionsAt(i))
                entries += TsWeights.Allow(weights, each.Weight) ? 1 : 0;
            if (entries == 0)
                continue;
            ref (int Documents, int Entries) counts =
                ref CollectionsMarshal.GetValueRefOrAddDefault(words, Texts.FromUtf8(vector.LexemeAt(i)), out _);
            counts = (counts.Documents + 1, counts.Entries + entries);
        }
    }

    /// <summary>Runs a query, and passes on its rows without NULLs, a batch at a time.</summary>
    private Task ReadAsync(string text, SqlType[] columns, StatementRun run, Action<IEnumerable<SqlValue[]>> take) => QueryText.ReadAsync(
        function, text, run, (_, rows) => take(rows.Where(static row => !Array.Exists(row, static value => value.IsNull))), types =>
        {
            if (!types.SequenceEqual(columns))
            {
                throw new SqlException(SqlState.InvalidParameterValue,
                    $"{function} query must return {(columns.Length == 1 ? "one tsvector column" : "two tsquery columns")}");
            }
        });
}
