using System.Collections.Immutable;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>A parsed SQL text, which all databases share, with its plans for each set of settings. Thread-safe.</summary>
internal sealed class PreparedText(IReadOnlyList<ParsedStatement> statements, IReadOnlyDictionary<string, int>? parameterNames)
{
    private const int UncachedSettingsMax = 8;

    private static readonly ImmutableDictionary<string, TextPlans> s_noPlans = ImmutableDictionary<string, TextPlans>.Empty;

    private readonly StatementShape?[] _shapes = new StatementShape?[statements.Count];
    private readonly bool _isPlanned = statements.Any(static parsed => parsed.Statement is Query or Insert or Update or Delete or Merge);
    private TextPlans? _last;

    public IReadOnlyList<ParsedStatement> Statements { get; } =
        [.. statements.Select(static parsed => parsed with { Statement = TableFromQuery.Rewrite(parsed.Statement) })];

    /// <summary>The highest n of any <c>$n</c>.</summary>
    public int ParameterCount { get; } = statements.Select(static parsed => parsed.ParameterCount).DefaultIfEmpty().Max();

    /// <summary>The number of each named parameter, or null if the parameters are positional.</summary>
    public IReadOnlyDictionary<string, int>? ParameterNames { get; } = parameterNames;

    /// <summary>The cache that accounts for the plans, with the text's key there. Null if only its holder has the text.</summary>
    public (StatementCache Cache, StatementCache.TextKey Key)? Owner { get; init; }

    /// <summary>The plans by the key of their settings. The <see cref="Owner"/> changes this under its lock.</summary>
    public ImmutableDictionary<string, TextPlans> Plans
    {
        get;
        set => (field, _last) = (value, null);
    } = s_noPlans;

    /// <summary>Returns the plans for sessions with these settings, which include the database, the role and the search path.</summary>
    public TextPlans PlansFor(SettingsView settings)
    {
        string key = _isPlanned ? settings.Key : "";
        return _last is { } last && last.Settings == key ? last : _last = Plans.GetValueOrDefault(key) ?? AddPlans(key, settings.Database);
    }

    private TextPlans AddPlans(string key, DatabaseId database)
    {
        TextPlans plans = new(this, key, _isPlanned ? database : default);
        if (Owner is { } owner)
            return owner.Cache.Add(plans);
        Plans = (Plans.Count < UncachedSettingsMax ? Plans : s_noPlans).SetItem(key, plans);
        return plans;
    }

    public StatementShape ShapeOf(int index) => _shapes[index] ??= new StatementShape(Statements[index], ParameterNames);

    /// <summary>
    /// Returns a cached plan of a statement, or plans it again if none has these settings and parameter types, fits these values, and has
    /// current statistics and catalog objects.
    /// </summary>
    public StatementPlan GetPlan(
        int index, CatalogImage catalog, StatementParameter[] parameters, EvaluationContext evaluation, SettingsView settings) =>
        GetPlan(index, new PlanRequest(catalog, parameters, evaluation, settings));

    public StatementPlan GetPlan(int index, in PlanRequest request)
    {
        PlanVariants variants = PlansFor(request.Settings).Variants[index];
        if (variants.Find(request) is { } kept)
            return kept;
        SqlType[] types = Array.ConvertAll(request.Parameters, static parameter => parameter.Type);
        CatalogDependencies lookups = new();
        StatementPlan plan;
        using (CatalogDependencies.Record(lookups))
            plan = CreatePlan(index, request, new ParameterTable(types, ParameterNames) { AreUnchecked = true });
        if (plan.IsReusable && !request.Evaluation.OnlyDescribes)
            variants.Add(plan, request, types, lookups);
        return plan;
    }

    private StatementPlan CreatePlan(int index, in PlanRequest request, ParameterTable parameters)
    {
        CatalogImage catalog = request.Catalog;
        try
        {
            return StatementPlan.Create(Statements[index].Statement, catalog, request.Evaluation, parameters, request.ReadValues());
        }
        catch (SqlException error) when (catalog.Snapshot is not null && error.SqlState == SqlState.UndefinedTable)
        {
            // The table may exist by now, so the client has to retry.
            throw new SqlException(SqlState.SerializationFailure, "could not serialize access due to concurrent DDL")
            {
                Detail = $"A table that the transaction has read was changed, and in the schema of its snapshot {error.Message}.",
            };
        }
    }

    public static bool HasTypes(SqlType[] types, StatementParameter[] parameters)
    {
        if (types.Length != parameters.Length)
            return false;
        for (int i = 0; i < types.Length; i++)
        {
            if (types[i] != parameters[i].Type)
                return false;
        }

        return true;
    }
}

/// <summary>The plans and fast paths of one text under one set of settings, as for one tenant. Thread-safe.</summary>
internal sealed class TextPlans(PreparedText text, string settings, DatabaseId database)
{
    public PreparedText Text { get; } = text;

    public string Settings { get; } = settings;

    public DatabaseId Database { get; } = database;

    /// <summary>The plans of each statement.</summary>
    public PlanVariants[] Variants { get; } = [.. text.Statements.Select(static _ => new PlanVariants())];

    /// <summary>
    /// The fast path of a text that is one point read or short scan, or null if it has none or has not been executed yet.
    /// </summary>
    public KeyQuery? KeyQuery { get; set; }

    /// <summary>The fast path of a text that changes one row, or null if it has none or has not been executed yet.</summary>
    public RowChange? RowChange { get; set; }

    /// <summary>The executions, counted up to two. The cache sets this back to one, to see whether there is another.</summary>
    public int Runs { get; set; }

    public void NoteRun()
    {
        if (Runs < 2)
            Runs++;
    }

    /// <summary>Returns a statement's most recent plan, which may be out of date.</summary>
    public StatementPlan? FindPlan(int index) => Variants[index].Latest;
}
