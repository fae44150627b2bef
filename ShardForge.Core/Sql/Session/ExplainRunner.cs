using System.Diagnostics;
using System.Globalization;
using System.Text.Json.Nodes;
using ShardForge.Common;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>
/// Runs EXPLAIN, which shows a plan's operators as text or as a document. With ANALYZE the statement runs, and its rows are discarded.
/// </summary>
internal sealed class ExplainRunner
{
    // The depth is limited because the total indentation grows with its square, and the JSON writer recurses without a stack check.
    private const int DepthMax = 3_000, JsonDepthMax = 250, RepeatedStepsMax = 1_000;

    private readonly Statement _statement;
    private readonly bool _isAnalyze;
    private readonly bool _hasTiming;
    private readonly bool _hasSummary;
    private readonly bool _isVerbose;
    private readonly (Func<JsonObject, string> Write, SqlType Type)? _document;
    private readonly bool _hasCosts;
    private readonly HashSet<PlanNode> _expanded = [];
    private int _shownCount;
    private StatementProfile? _profile;
    private PlanEstimates? _estimates;
    private SortKeyPrinter? _sortKeys;

    public ExplainRunner(Explain explain)
    {
        Dictionary<string, bool> flags = new(StringComparer.Ordinal);
        foreach (OptionItem option in explain.Options)
        {
            switch (option.Name)
            {
                case "format":
                    _document = option.Value?.ToLowerInvariant() switch
                    {
                        "text" => null,
                        "json" => (ExplainFormats.ToJson, SqlTypes.Json),
                        "xml" => (ExplainFormats.ToXml, SqlTypes.Xml),
                        "yaml" => (ExplainFormats.ToYaml, SqlTypes.Text),
                        _ => throw Wrong(option),
                    };
                    break;
                case "analyze" or "costs" or "verbose" or "summary" or "timing" or "buffers" or "settings" or "wal":
                    flags[option.Name] = option.Value?.ToLowerInvariant() switch
                    {
                        null or "on" or "true" or "1" => true,
                        "off" or "false" or "0" => false,
                        _ => throw Wrong(option),
                    };
                    break;
                case "generic_plan" or "memory" or "serialize":
                    throw SqlException.NotSupported($"EXPLAIN ({option.Name.ToUpperInvariant()})", option.Position);
                default:
                    throw new SqlException(SqlState.SyntaxError, $"unrecognized EXPLAIN option \"{option.Name}\"", option.Position);
            }
        }

        _isAnalyze = flags.GetValueOrDefault("analyze");
        if (!_isAnalyze && (flags.GetValueOrDefault("timing") || flags.GetValueOrDefault("wal")))
            throw new SqlException(SqlState.InvalidParameterValue, "EXPLAIN option TIMING requires ANALYZE");
        _hasCosts = flags.GetValueOrDefault("costs", defaultValue: true);
        _isVerbose = flags.GetValueOrDefault("verbose");
        _hasTiming = flags.GetValueOrDefault("timing", _isAnalyze);
        _hasSummary = flags.GetValueOrDefault("summary", _isAnalyze);
        _statement = TableFromQuery.Rewrite(explain.Statement) switch
        {
            DeclareCursor cursor => cursor.Query,
            CreateTableAs { Source: Query query } when !_isAnalyze => query,
            CreateTableAs => throw SqlException.NotSupported("EXPLAIN of CREATE TABLE AS with ANALYZE or EXECUTE", explain.Position),
            var other => other,
        };
    }

    private static SqlException Wrong(OptionItem option) => new(SqlState.InvalidParameterValue,
        $"unrecognized value for EXPLAIN option \"{option.Name}\": \"{option.Value}\"", option.Position);

    public async ValueTask<StatementResult> RunAsync(
        SqlSession session, ScriptRun script, TransactionStore store, CatalogImage catalog, EvaluationContext evaluation,
        CancellationToken cancellationToken)
    {
        long begun = Stopwatch.GetTimestamp();
        ParameterTable parameters = new([.. script.Parameters.Select(static parameter => parameter.Type)], script.Text.ParameterNames);
        StatementValues values = StatementParameter.ToValues(script.Parameters, evaluation);
        StatementPlan plan = StatementPlan.Create(_statement, catalog, evaluation, parameters, values);
        plan.Estimates.AffectPlan = true;
        if (await plan.Estimates.RefreshAsync(store, evaluation, cancellationToken).ConfigureAwait(false))
            plan = StatementPlan.Create(_statement, catalog, evaluation, script.CreateParameters(), values);
        TimeSpan planning = Stopwatch.GetElapsedTime(begun);
        begun = Stopwatch.GetTimestamp();
        if (_isAnalyze)
        {
            await store.LockTablesAsync(plan, cancellationToken).ConfigureAwait(false);
            StatementRun run = session.CreateRun(plan, script, store, evaluation, cancellationToken);
            run.Profile = _profile = new StatementProfile();
            await foreach (List<SqlValue[]> _ in ResultRows.ReadAsync(plan, run).ConfigureAwait(false))
                cancellationToken.ThrowIfCancellationRequested();
        }

        TimeSpan execution = Stopwatch.GetElapsedTime(begun);
        int? roundTrips = _hasSummary && _isAnalyze && session.Engine.Monitor.HasPeers ? RoundTripCounter.Current?.Sequential : null;
        if (roundTrips > 0 && session.Transaction.Status == TransactionStatus.Idle)
            roundTrips = await FastPathRunner.CountTripsAsync(session, script, plan).ConfigureAwait(false) ?? roundTrips;
        using Interrupts.Scope interrupts = Interrupts.Watch(cancellationToken);
        (_estimates, _sortKeys) = (_hasCosts ? new(plan) : null, new(plan, evaluation, _isVerbose));
        return Show(plan, planning, execution, roundTrips);
    }

    private StatementResult Show(StatementPlan plan, TimeSpan planning, TimeSpan execution, int? roundTrips)
    {
        string[] fastPaths = [.. FastPathNames.NamesOf(plan.FastPaths & ~FastPathNames.Unexplained)];
        List<string> lines = [];
        if (_document is var (write, _))
        {
            JsonObject root = new() { ["Plan"] = ToJson(plan.Rows.Node, depth: 0) };
            if (fastPaths.Length > 0)
                root["Fast Paths"] = new JsonArray([.. fastPaths.Select(static name => JsonValue.Create(name))]);
            if (roundTrips is not null)
                root["Round Trips"] = roundTrips;
            if (_hasSummary)
                root["Planning Time"] = Math.Round(planning.TotalMilliseconds, 3);
            if (_hasSummary && _isAnalyze)
                root["Execution Time"] = Math.Round(execution.TotalMilliseconds, 3);
            lines.Add(write(root));
        }
        else
        {
            AddLines(plan.Rows.Node, depth: 0, lines);
            lines.AddRange(fastPaths.Select(static name => $"Fast Path: {name}"));
            if (_profile is { SpilledBytes: > 0 })
                lines.Add($"Temporary Files: {_profile.SpilledBytes / 1024} kB");
            if (roundTrips is not null)
                lines.Add($"Round Trips: {roundTrips}");
            if (_hasSummary)
                lines.Add($"Planning Time: {Milliseconds(planning)} ms");
            if (_hasSummary && _isAnalyze)
                lines.Add($"Execution Time: {Milliseconds(execution)} ms");
        }

        List<SqlValue[]> rows = [.. lines.Select(static line => new[] { SqlValue.From(line) })];
        return new StatementResult
        {
            Tag = "EXPLAIN",
            Columns = [new ResultColumn("QUERY PLAN", _document?.Type ?? SqlTypes.Text, TypeModifier.None)],
            HasRows = true,
            Rows = rows.ToBatches(),
        };
    }

    private static string Milliseconds(TimeSpan time) => time.TotalMilliseconds.ToString("0.000", CultureInfo.InvariantCulture);

    private static double PerLoop(long ticks, StatementProfile.Step step) =>
        ticks * 1000.0 / Stopwatch.Frequency / Math.Max(step.Loops, 1);

    private void AddLines(PlanNode node, int depth, List<string> lines)
    {
        StackGuard.Check();
        string indent = depth == 0 ? "" : $"{new string(' ', (depth * 6) - 4)}->  ";
        string estimate = _estimates?.CostsOf(node) is var (startup, total, rows) ? string.Create(CultureInfo.InvariantCulture,
            $"  (cost={startup:0.00}..{total:0.00} rows={rows:0} width={_estimates.WidthOf(node)})") : "";
        lines.Add($"{indent}{node.Describe()}{estimate}{Describe(node)}");
        if (_sortKeys!.KeysOf(node) is [_, ..] keys)
            lines.Add($"{new string(' ', indent.Length)}  Sort Key: {string.Join(", ", keys)}");
        foreach (PlanNode input in InputsOf(node, depth))
            AddLines(input, depth + 1, lines);
    }

    /// <summary>
    /// Returns the inputs to show. The fallback of an adaptive lookup or a skip scan is shown only if it has run.
    /// </summary>
    /// <remarks>
    /// In a chain of CTEs that each read the previous one twice, the output would double with each level. A large plan therefore shows the
    /// inputs of a shared operator only once.
    /// </remarks>
    private IEnumerable<PlanNode> InputsOf(PlanNode node, int depth)
    {
        if (depth > (_document is null ? DepthMax : JsonDepthMax))
            throw StackGuard.TooDeep();
        _shownCount++;
        return !_expanded.Add(node) && _shownCount > RepeatedStepsMax ? []
            : node.Inputs.Where((input, i) => !IsFallback(i) || _profile?.Find(input) is not null);

        bool IsFallback(int input) => node is SkipScanNode || (node is AdaptiveLookupNode && input > 0);
    }

    private string Describe(PlanNode node)
    {
        if (_profile is null)
            return "";
        if (_profile.Find(node) is not { } step)
            return " (never executed)";
        string time = _hasTiming
            ? string.Create(CultureInfo.InvariantCulture,
                $"time={PerLoop(step.FirstTicks, step):0.000}..{PerLoop(step.Ticks, step):0.000} ")
            : "";
        return string.Create(CultureInfo.InvariantCulture, $" (actual {time}rows={Math.Round(step.RowsPerLoop)} loops={step.Loops})");
    }

    private JsonObject ToJson(PlanNode node, int depth)
    {
        StackGuard.Check();
        JsonObject json = [];
        foreach ((string key, string? value) in node.DescribeParts().Where(static part => part.Value is not null))
            json[key] = value;
        if (_estimates?.CostsOf(node) is var (startup, total, rows))
        {
            (json["Startup Cost"], json["Total Cost"]) = (Math.Round(startup, 2), Math.Round(total, 2));
            (json["Plan Rows"], json["Plan Width"]) = (Math.Round(rows), _estimates.WidthOf(node));
        }

        if (_profile is not null)
        {
            StatementProfile.Step step = _profile.Find(node) ?? new StatementProfile.Step();
            if (_hasTiming)
            {
                json["Actual Startup Time"] = Math.Round(PerLoop(step.FirstTicks, step), 3);
                json["Actual Total Time"] = Math.Round(PerLoop(step.Ticks, step), 3);
            }

            json["Actual Rows"] = Math.Round(step.RowsPerLoop);
            json["Actual Loops"] = step.Loops;
        }

        if (_sortKeys!.KeysOf(node) is [_, ..] keys)
            json["Sort Key"] = new JsonArray([.. keys.Select(static key => JsonValue.Create(key))]);
        if (node.Inputs.Count > 0)
            json["Plans"] = new JsonArray([.. InputsOf(node, depth).Select(input => ToJson(input, depth + 1))]);
        return json;
    }
}
