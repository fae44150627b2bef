using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Executor.Search;

/// <summary>Matches and ranks a row from its index entries, so that a shard fetches only the rows that can be in the result.</summary>
/// <remarks>
/// A tsvector that has only the lexemes of a query gives the same match and the same rank as the whole one, unless the rank is divided by
/// the document's length. The entries have these lexemes with their positions. A shard then fetches only the rows that beat its best
/// so far, or none at all (<see cref="RankedKeys"/>).
/// </remarks>
/// <param name="Lexemes">The lexemes of the queries, in ascending order.</param>
/// <param name="Tokens">The token of each lexeme.</param>
/// <param name="Program">The conditions, and the first sort key as a top-N stage. Their only slot has the short tsvector.</param>
internal sealed record LexemePreview(ReadOnlyMemory<byte>[] Lexemes, ReadOnlyMemory<byte>[] Tokens, PushdownProgram Program)
{
    private const int LexemesMax = 64;

    private const RankNormalization WithoutLength = RankNormalization.CoverDistance | RankNormalization.RankPlusOne;

    // Stands for a row's other lexemes if it has none of the queries', because an empty tsvector has a rank of its own.
    private static readonly byte[] s_unasked = [.. Enumerable.Repeat((byte)'x', TokenColumn.BytesMax)];

    /// <summary>Returns null if neither a condition nor the order can be computed from the entries.</summary>
    /// <param name="column">The index's column, in which each row that the search finds has a lexeme.</param>
    /// <param name="vector">The expression that it indexes.</param>
    /// <param name="recheck">The conditions, with constants for arguments. Those that the preview takes over are removed.</param>
    /// <param name="stage">The stage that gets the rows.</param>
    /// <param name="run">The statement's execution state.</param>
    public static LexemePreview? TryCreate(
        TokenColumn column, BoundExpression vector, ref BoundExpression[] recheck, RowStage? stage, StatementRun run)
    {
        SortedSet<byte[]> lexemes = new(ByteOrder.Instance);
        BoundExpression?[] filter = Array.ConvertAll(recheck, condition => Rewrite(condition, vector, lexemes));
        TopNStage? order = stage is TopNStage { Keys: [var first, ..] } top && Rewrite(first.Value, vector, lexemes) is { } rank
            ? top with { Keys = [first with { Value = rank }] } : null;
        if (lexemes.Count is 0 or > LexemesMax || (order is null && Array.TrueForAll(filter, static each => each is null)))
            return null;
        recheck = [.. recheck.Where((_, i) => filter[i] is null)];
        RowDecoder slot = new(0, [], [new StoredField(0, SqlTypes.TsVector, 0, SqlValue.Null)]);
        return new LexemePreview([.. lexemes], [.. lexemes.Select(lexeme => column.Has(lexeme).Token)],
            new PushdownProgram(slot, [.. filter.OfType<BoundExpression>()], order, new SqlValue[1], run));
    }

    public static LexemePreview Read(ref ShardReader reader, CancellationToken cancellationToken) =>
        new(reader.Keys(), reader.Keys(), PushdownCodec.TryDecode(reader.Bytes(), cancellationToken) as PushdownProgram
            ?? throw new InvalidDataException("An index search has an unknown rank."));

    /// <returns>False if another node cannot evaluate the expressions.</returns>
    public bool TryWrite(ShardWriter writer)
    {
        byte[]? program = PushdownCodec.TryEncode(Program, Program.Stage);
        writer.Keys(Lexemes);
        writer.Keys(Tokens);
        writer.Bytes(program);
        return program is not null;
    }

    /// <summary>Returns the test for one page. It gives the short tsvector of the merge's row, or NULL if that row is not wanted.</summary>
    public Func<SqlValue> Begin(PostingMerge merge, IScanResult result)
    {
        PostingList[] lists = merge.Watched = Array.ConvertAll(Tokens, token => merge.ListOf(token.ToArray()));
        BoundExpression? rank = (Program.Stage as TopNStage)?.Keys[0].Value;
        IRankedResult best = (IRankedResult)result;
        TsVectorWriter writer = new();
        SqlValue[] row = new SqlValue[1];
        return () =>
        {
            writer.Reset();
            bool isEmpty = true;
            for (int i = 0; i < lists.Length; i++)
            {
                if (!lists[i].Advance(merge.Row).SequenceEqual(merge.Row))
                    continue;
                writer.Add(Lexemes[i].Span, lists[i].Value);
                isEmpty = false;
            }

            if (isEmpty)
                writer.Add(s_unasked, []);
            row[0] = writer.ToValue();
            return FilterNode.Holds(Program.Filter, row, Program.Run) && (rank is null || !best.Rejects(rank.Evaluate(row, Program.Run)))
                ? row[0] : SqlValue.Null;
        };
    }

    // Only calls that cannot fail are taken over, because the preview also sees rows that other conditions would have rejected.
    private static FunctionValue? Rewrite(BoundExpression expression, BoundExpression vector, SortedSet<byte[]> lexemes)
    {
        if (expression is not FunctionValue { Function: { Schema: null, Name: "@@" or "@@@" or "ts_rank" or "ts_rank_cd" } } call
            || !call.Operands.Any(operand => operand.Matches(vector)))
        {
            return null;
        }

        foreach (BoundExpression operand in call.Operands.Where(operand => !operand.Matches(vector)))
        {
            bool fits = operand is ConstantValue { Value: { IsNull: false } value } && value.Reference switch
            {
                TsQuery query =>
                    Array.TrueForAll(query.Operands, static each => !each.IsPrefix && each.Lexeme.Length < TokenColumn.BytesMax),
                SqlArray weights => weights is { Lengths: [4] }
                    && Array.TrueForAll(weights.Elements, static each => !each.IsNull && each.Float <= 1),
                _ => operand.Type == SqlTypes.Int4 && ((RankNormalization)value.Integer & ~WithoutLength) == RankNormalization.None,
            };
            if (!fits)
                return null;
        }

        lexemes.UnionWith(call.Operands.OfType<ConstantValue>().Select(static operand => operand.Value.Reference).OfType<TsQuery>()
            .SelectMany(static query => query.Operands, static (_, each) => each.Lexeme));
        return call.With([.. call.Operands.Select(operand =>
            operand.Matches(vector) ? new SlotValue(vector.Type, TypeModifier.None, 0) : operand)]);
    }
}
