using ShardForge.Replication.Reads;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Search;

/// <summary>Reads the rows of a table that an inverted index finds, in primary key order.</summary>
/// <remarks><code>
/// the arguments give no tokens, as in like '%a%'       the table is scanned instead
/// the tokens are common                                another index may be cheaper (SearchAlternatives)
/// own writes, or reads that the commit validates       posting lists ─► this node ─► rows (InvertedScan)
/// otherwise                                            each shard searches, rechecks and reduces its own rows (SearchProgram)
/// </code></remarks>
/// <param name="table">The table to read.</param>
/// <param name="names">The columns that are used, and their slots.</param>
/// <param name="index">The index to search.</param>
/// <param name="conditions">All conditions on the table, each with its term if the index serves it.</param>
/// <param name="fallback">A scan that returns the same rows without the index.</param>
internal sealed class InvertedScanNode(
    Table table, ScopeTable names, TableIndex index, (BoundExpression Condition, SearchTerm? Term)[] conditions, TableScanNode fallback)
    : PlanNode
{
    // Each step of a merge asks all lists of an OR, so beyond this many a scan with a hashed condition is faster.
    private const int TokensMax = 4_096;

    private readonly InvertedLayout _layout = table.Storage.LayoutOf(index).Inverted!;
    private readonly UsageKey _scanned = UsageKey.Of(table, index.Id);

    public ScopeTable Names => names;

    public TableScanNode Fallback => fallback;

    /// <summary>The expected fraction of the table that a search for rare tokens finds.</summary>
    public double RareFraction { get; init; }

    /// <summary>Samples from different parts of the table. A token counts as common only if it is so in all of them.</summary>
    public TokenSample[] Samples { get; init; } = [];

    public SearchAlternatives? Alternatives { get; init; }

    public IReadOnlyList<SortKey> PromisedOrder { get; init; } = [];

    public override IReadOnlyList<SortKey> Order => PromisedOrder;

    public override IEnumerable<BoundExpression?> Reads => conditions.Select(static each => each.Condition).Concat(fallback.Reads);

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => OutputsOf(names);

    // Computed lazily, because the used columns are known only after the whole statement is planned.
    private RowDecoder Decoder => field ??= table.Storage.CreateDecoder(
        [.. names.Columns.Take(table.Columns.Count).Select(static column => column.FilledSlot)]) with
    { XminSlot = names.TransactionSlot, LargeValues = names.Columns[0].Layout.LargeValues };

    public override string Describe() =>
        $"Inverted Index Scan using {index.Name} on {(names.Name == table.Name ? table.Name : $"{table.Name} {names.Name}")}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() =>
        [("Node Type", "Inverted Index Scan"), ("Index Name", index.Name), ("Relation Name", table.Name), ("Alias", names.Name)];

    /// <summary>Estimates the fraction of the table's rows that this execution would fetch.</summary>
    public double EstimateFraction(StatementRun run, SqlValue[] seed) => FractionOf(Evaluate(run, seed));

    /// <summary>Returns keys among which are those of all rows that pass, or null if each inverted index finds too many.</summary>
    public async ValueTask<List<byte[]>?> TryFindKeysAsync(long countMax, StatementRun run, SqlValue[] seed)
    {
        IRowStore store = run.Store.Freeze() ?? run.Store;
        foreach (InvertedScanNode search in (InvertedScanNode[])[this, .. Alternatives?.Searches ?? []])
        {
            if (search.Evaluate(run, seed) is { } tokens && await InvertedScan
                .TryFindKeysAsync(store, search._layout, tokens.Query, countMax, run.Cancellation).ConfigureAwait(false) is { } keys)
            {
                return keys;
            }
        }

        return null;
    }

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        Tokens? tokens = Evaluate(run, seed);
        return TryAlternatives(tokens, stage: null, run, seed)
            ?? (tokens is null ? fallback.ReadAsync(run, seed) : ReadAsync(Prepare(tokens, run, seed), run, seed));
    }

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed)
    {
        Tokens? tokens = Evaluate(run, seed);
        if (TryAlternatives(tokens, stage, run, seed) is { } rows)
            return rows;
        if (tokens is null)
            return fallback.ReadThroughAsync(stage, run, seed);
        Prepared search = Prepare(tokens, run, seed);
        if (stage is TopNStage top)
            stage = top with { Keys = [.. top.Keys.Select(key => key with { Value = Fold(key.Value, run, seed) })] };
        if (!stage.Reduces || Order.Count > 0 || fallback.KeySlot >= 0 || !PureExpressions.AreStable(search.Filter)
            || TryPushDown(search, Decoder, stage, run, seed, out RankedKeys? ranked) is not { } pages)
        {
            return stage.ApplyAsync(ReadAsync(search, run, seed), run);
        }

        return FinishAsync(pages, ranked, run, seed);
    }

    private IAsyncEnumerable<List<SqlValue[]>>? TryAlternatives(Tokens? tokens, RowStage? stage, StatementRun run, SqlValue[] seed) =>
        Alternatives is not null && FractionOf(tokens) is var fraction && fraction > RareFraction
            ? Alternatives.TryRead(fraction, tokens?.Query.IsExact == true, stage, run, seed) : null;

    private double FractionOf(Tokens? tokens) => tokens is null ? 1
        : Math.Max(Samples.Select(sample => sample.FractionOf(tokens.Query)).DefaultIfEmpty().Min(), RareFraction);

    /// <summary>Evaluates the arguments. Returns null if the index cannot help with them.</summary>
    private Tokens? Evaluate(StatementRun run, SqlValue[] seed)
    {
        if (run.Store is StoreView view && view.FindOldRows(table, table.PrimaryKey) is not null)
            return null;
        TokenQuery[] parts;
        try
        {
            using Interrupts.Scope interrupts = Interrupts.Watch(run.Cancellation);
            parts = Array.ConvertAll(conditions, each => each.Term?.Evaluate(seed, run) ?? TokenQuery.All);
        }
        catch (SqlException)
        {
            return null;        // the scan raises the error itself if a row gets that far
        }

        TokenQuery query = TokenQuery.And(JoinBounds(parts));
        return query.IsAll || query.Size > TokensMax ? null : new Tokens(query, parts);
    }

    private Prepared Prepare(Tokens tokens, StatementRun run, SqlValue[] seed)
    {
        (TokenQuery query, TokenQuery[] parts) = tokens;
        run.Tally?.Of(_scanned).Scans += 1;
        run.Work += CostModel.ScanOfAllShards * (1 + query.Size);
        BoundExpression[] filter = Array.ConvertAll(conditions, each => Fold(each.Condition, run, seed));
        return new Prepared(query, filter, [.. filter.Where((_, i) => !parts[i].IsExact)])
        {
            Text = conditions.Where((_, i) => !parts[i].IsAll).Select(static each => each.Term).OfType<OperatorTerm>()
                .FirstOrDefault(static term => term.Column.Tokenizer is LexemeTokenizer),
        };
    }

    // A scalar has one token, so the two bounds of a BETWEEN are one range of tokens.
    private IEnumerable<TokenQuery> JoinBounds(TokenQuery[] parts) => parts
        .GroupBy(part => part is TokenRange { Start: [byte column, ..] } && _layout.Columns[column].Tokenizer is ScalarTokenizer
            ? column : -1)
        .SelectMany(static group => group.Key < 0 ? group.AsEnumerable() : [Intersect([.. group.Cast<TokenRange>()])]);

    private static TokenQuery Intersect(TokenRange[] ranges)
    {
        byte[] start = ranges.Select(static range => range.Start).Max(ByteOrder.Instance)!;
        byte[] end = ranges.Select(static range => range.End).Min(ByteOrder.Instance)!;
        return start.AsSpan().SequenceCompareTo(end) < 0 ? new TokenRange(start, end) : TokenQuery.None;
    }

    /// <summary>Evaluates the parts that do not depend on the row, so that a query text is parsed once and on this node.</summary>
    private BoundExpression Fold(BoundExpression expression, StatementRun run, SqlValue[] seed)
    {
        if (expression is ConstantValue)
            return expression;
        if (SlotFinder.Any(expression, Decoder.Fills) || VolatilityCheck.IsVolatile(expression))
        {
            return expression is not (FunctionValue or CastValue or LogicValue or NotValue or ArrayComparisonValue) ? expression
                : SlotFinder.Rebuild(expression, [.. expression.Operands.Select(operand => Fold(operand, run, seed))])!;
        }

        try
        {
            return new ConstantValue(expression.Type, expression.Evaluate(seed, run), expression.Modifier);
        }
        catch (SqlException)
        {
            return expression;      // the error is raised if a row gets this far
        }
    }

    private IAsyncEnumerable<IScanResult>? TryPushDown(
        Prepared search, RowDecoder decoder, RowStage? stage, StatementRun run, SqlValue[] seed, out RankedKeys? ranked)
    {
        ranked = null;
        KeyRange rows = KeyRange.Prefix(_layout.RowHead);
        if ((run.FastPaths & FastPaths.Pushdown) == FastPaths.None || search.Query.IsNone || run.Store is not StoreView view
            || !view.CanBeReadDirectly(rows) || !view.CanBeReadDirectly(KeyRange.Prefix(_layout.Head)))
        {
            return null;
        }

        BoundExpression[] recheck = search.Recheck;
        LexemePreview? preview =
            search.Text is { } text ? LexemePreview.TryCreate(text.Column, Fold(text.Value, run, seed), ref recheck, stage, run) : null;
        if (preview is not null && recheck.Length == 0 && stage is TopNStage top)
            ranked = RankedKeys.TryCreate(preview, top, decoder);
        bool onlyCounts = recheck.Length == 0 && stage is PartialAggregateStage { Keys: [] } totals && decoder.XminSlot < 0
            && totals.Calls.SelectMany(static call => call.Reads).All(static read => read is null);
        if (onlyCounts)
            decoder = decoder with { Stored = [] };
        view.Instruments.Count(FastPaths.Pushdown);
        KeyRange reach = RowSnapshot.RangeOf(table.Storage.TablePrefix).Keys;
        return view.TryPushDown(new PlacedRange(rows, table.Home), new SearchProgram(_layout.Head, _layout.RowHead, reach,
            search.Query, ranked?.Program ?? new PushdownProgram(decoder, recheck, stage, seed, run))
        {
            Preview = preview,
            GivesKeys = ranked is not null || onlyCounts,
            Scan = new PushdownProgram(Decoder, search.Filter, stage, seed, run),
        }, run.Cancellation);
    }

    private async IAsyncEnumerable<List<SqlValue[]>> FinishAsync(
        IAsyncEnumerable<IScanResult> pages, RankedKeys? ranked, StatementRun run, SqlValue[] seed)
    {
        await foreach (PushdownProgram.Page page in pages.Cast<PushdownProgram.Page>().ConfigureAwait(false))
        {
            run.Work += page.Count * CostModel.KeyRead;
            run.Tally?.Of(_scanned).RowsRead += page.Count + page.RemoteCount;
            await foreach (List<SqlValue[]> rows in page.FinishAsync().ConfigureAwait(false))
            {
                await run.YieldIfDue(rows.Count);
                if (ReferenceEquals(page.Program, ranked?.Program))
                    ranked!.Add(rows);
                else
                    yield return rows;
            }
        }

        if (ranked is null)
            yield break;
        await foreach (List<SqlValue[]> rows in DecodeAsync(ranked.FetchAsync(), [], run, seed).ConfigureAwait(false))
            yield return rows;
    }

    private IAsyncEnumerable<List<SqlValue[]>> ReadAsync(Prepared search, StatementRun run, SqlValue[] seed)
    {
        // The conditions keep their order, so the shards get those before the first that needs the session.
        BoundExpression[] filter = [.. search.Filter.TakeWhile(PureExpressions.IsStable)];
        Prepared pushed = search with { Filter = filter, Recheck = [.. search.Recheck.Where(filter.Contains)] };
        RowDecoder decoder = Decoder with
        {
            Stored = Array.FindAll(Decoder.Stored, stored => SlotFinder.All(pushed.Recheck).Contains(stored.Slot)),
        };
        return OrderCheck.Apply(TryPushDown(pushed, decoder, stage: null, run, seed, out _) is { } pages
            ? DecodeAsync(PushdownScans.InKeyOrderAsync(pages, run, _scanned), search.Filter[filter.Length..], run, seed,
                [.. pushed.Recheck, .. search.Filter[filter.Length..]])
            : DecodeAsync(InvertedScan.RunAsync(run.Store.Freeze() ?? run.Store, _layout, search.Query, run.Cancellation), search.Recheck,
                run, seed), Order, run);
    }

    // The shards do not recheck a row that needs a large value, so such a row has a filter of its own.
    private async IAsyncEnumerable<List<SqlValue[]>> DecodeAsync(IAsyncEnumerable<KeyValuePair<byte[], byte[]>> stored,
        BoundExpression[] filter, StatementRun run, SqlValue[] seed, BoundExpression[]? largeFilter = null)
    {
        List<SqlValue[]> rows = [];
        (int batchRows, long bytes) = (1, 0);
        await foreach ((byte[] key, byte[] value) in stored.ConfigureAwait(false))
        {
            await run.YieldIfDue(1);
            run.Work += CostModel.KeyRead;
            run.Tally?.Of(_scanned).RowsRead += 1;
            SqlValue[] row = Copy(seed);
            bool isLarge = Decoder.NeedsLargeValues(value);
            (isLarge ? Decoder with { KeepsPointers = true } : Decoder).Read(key, value, row);
            if (fallback.KeySlot >= 0)
                (row[fallback.KeySlot], row[fallback.ValueSlot]) = (SqlValue.From(key), SqlValue.From(value));
            if (isLarge ? await LargeValueRows.FinishAsync(row, Decoder, largeFilter ?? filter, run).ConfigureAwait(false) is null
                : !FilterNode.Holds(filter, row, run))
                continue;
            rows.Add(row);
            if ((bytes += isLarge ? StatementMemory.SizeOf(row) : value.Length) < BatchBytesMax && rows.Count < batchRows)
                continue;
            yield return rows;
            (rows, batchRows, bytes) = ([], Math.Min(4 * batchRows, BatchRowsMax), 0);
        }

        if (rows.Count > 0)
            yield return rows;
    }

    /// <summary>One execution's query, and the part of it that comes from each condition.</summary>
    private sealed record Tokens(TokenQuery Query, TokenQuery[] Parts);

    /// <summary>One execution's query, all its conditions, and those that the query does not guarantee.</summary>
    private sealed record Prepared(TokenQuery Query, BoundExpression[] Filter, BoundExpression[] Recheck)
    {
        /// <summary>A condition on a tsvector that only rows with a lexeme satisfy, or null.</summary>
        public OperatorTerm? Text { get; init; }
    }
}
