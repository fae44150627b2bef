using System.Collections.Concurrent;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The plans of one program, for each role, set of settings and trigger that has run it. Thread-safe.</summary>
internal sealed class BlockPlanCache
{
    // Tenants share a trigger's function, and have a variant for each table. Those of a temporary schema are useless after its session.
    private const int VariantsMax = 8_192, VariantsWithTemporaryMax = 512;

    private ConcurrentDictionary<Key, BlockPlans>? _variants;
    private Tuple<Key, BlockPlans>? _last;

    public BlockPlans Get(
        BlockProgram program, IReadOnlyList<SqlType> inputs, TriggerCall? trigger, EvaluationContext evaluation, bool checksVariables)
    {
        SettingsView? settings = evaluation.Server?.Settings;
        Key key = new(trigger?.TriggerId ?? 0, trigger?.RelationOid ?? 0, evaluation.Server?.User.Oid ?? 0, settings?.Key,
            settings?.VariableConflict, evaluation.SearchPath, inputs, evaluation.IsReferentialAction, checksVariables)
        {
            Literals = settings is null
                ? (evaluation.TimeZone.Name, evaluation.DateOrder, evaluation.IntervalStyle, evaluation.KeepsFormerResults) : default,
        };
        Tuple<Key, BlockPlans>? last = _last;
        if (last is not null && last.Item1.Equals(key))
        {
            // Each session has its own copy of the settings' long text, and the next call is likely to come from the same session.
            if (!ReferenceEquals(last.Item1.Settings, key.Settings))
                _last = new(key, last.Item2);
            return last.Item2;
        }

        if (last is not null)
        {
            int countMax = settings?.TemporarySchema is null ? VariantsMax : VariantsWithTemporaryMax;
            if ((_variants ??= new(concurrencyLevel: 1, capacity: 4)).Count >= countMax)
                _variants.Clear();
            _variants.TryAdd(last.Item1, last.Item2);
        }

        BlockPlans plans = _variants?.GetValueOrDefault(key)
            ?? new BlockPlans(program, program.Conflict ?? BlockPlans.ToConflict(key.Conflict));
        _last = new(key, plans);
        return plans;
    }

    private readonly record struct Key(long Trigger, uint Relation, uint User, string? Settings, string? Conflict,
        IReadOnlyList<string> Path, IReadOnlyList<SqlType> Inputs, bool IsReferentialAction, bool ChecksVariables)
    {
        /// <summary>For a call from an index, which has no session, the settings with which literals are read.</summary>
        public (string? Zone, DateOrder Order, IntervalStyle Style, bool IsFormer) Literals { get; init; }

        public bool Equals(Key other) => Literals == other.Literals
            && Trigger == other.Trigger && Relation == other.Relation && User == other.User && Settings == other.Settings
            && Conflict == other.Conflict && IsReferentialAction == other.IsReferentialAction && ChecksVariables == other.ChecksVariables
            && AreSame(Path, other.Path, static (left, right) => left == right)
            && AreSame(Inputs, other.Inputs, static (left, right) => left == right && left.Collation == right.Collation);

        // Every call compares its key, so this allocates no enumerators.
        private static bool AreSame<T>(IReadOnlyList<T> left, IReadOnlyList<T> right, Func<T, T, bool> isSame)
        {
            if (ReferenceEquals(left, right))
                return true;
            int at = left.Count == right.Count ? left.Count : -1;
            while (at > 0 && isSame(left[at - 1], right[at - 1]))
                at--;
            return at == 0;
        }

        public override int GetHashCode() => HashCode.Combine(Trigger, Relation, User, Settings);
    }
}

/// <summary>The types, bound expressions and plans of a program under one set of settings. Each is made on first use.</summary>
/// <remarks>
/// Sessions share them without locks. An entry is immutable, and is checked against the catalog and the shapes of the records whenever it
/// is used, so a lost race only costs a second binding.
/// </remarks>
internal sealed class BlockPlans(BlockProgram program, VariableConflict conflict)
{
    private const int DynamicLengthMax = 4_096;

    private readonly BlockBinding?[] _values = new BlockBinding?[program.Texts.Count], _plans = new BlockBinding?[program.Texts.Count];
    private DeclaredTypes? _declared;

    // The last statement of each EXECUTE, by the index of the next step. A generic trigger builds the same text for all rows of a table.
    private DynamicPlan?[]? _dynamic;

    public VariableConflict Conflict => conflict;

    public ValueConversion?[] Conversions { get; } = new ValueConversion?[61];

    public static VariableConflict ToConflict(string? setting) => setting?.ToLowerInvariant() switch
    {
        "use_variable" => VariableConflict.UseVariable,
        "use_column" => VariableConflict.UseColumn,
        _ => VariableConflict.Error,
    };

    public DeclaredTypes GetTypes(IReadOnlyList<SqlType> inputs, CatalogImage catalog, EvaluationContext evaluation) =>
        _declared is { } known && known.Catalog == catalog ? known : _declared = new DeclaredTypes(program, inputs, catalog, evaluation);

    /// <summary>Binds a simple expression, which needs no plan. For any other text, the result has no value.</summary>
    public BlockBinding GetValue(EmbeddedSql sql, BlockRunner runner) =>
        _values[sql.Index] is { Shapes: [] } known && known.Catalog == runner.Context.Catalog ? known
        : FindValid(ref _values[sql.Index], runner) ?? Keep(ref _values[sql.Index], new BlockBinder(sql, runner).BindValue());

    /// <summary>Plans a statement. <paramref name="cursor"/> is the value of its variable in WHERE CURRENT OF, if it has one.</summary>
    public BlockBinding GetPlan(EmbeddedSql sql, BlockRunner runner, string? cursor) =>
        FindValid(ref _plans[sql.Index], runner) is { Plan.Estimates.AreOutdated: false } known && known.CursorName == cursor ? known
        : Keep(ref _plans[sql.Index], new BlockBinder(sql, runner).BindPlan(cursor));

    /// <summary>Returns the cached plan of a statement if it is still valid, without planning.</summary>
    public BlockBinding? FindPlan(EmbeddedSql sql, BlockRunner runner) => FindValid(ref _plans[sql.Index], runner);

    /// <summary>Returns the statement that the running EXECUTE has parsed before, if it had the same text.</summary>
    public ParsedStatement? FindDynamic(BlockRunner runner, string text) =>
        _dynamic?[runner.Next]?.Parsed is { } known && known.Surrounded.Span.SequenceEqual(text) ? known : null;

    public BlockBinding GetDynamic(BlockRunner runner, ParsedStatement parsed, SqlType[] types, bool isOfCursor)
    {
        if (_dynamic?[runner.Next] is { Binding.Plan.Estimates.AreOutdated: false } known && ReferenceEquals(known.Parsed, parsed)
            && known.Binding.Catalog == runner.Context.Catalog
            && types.Zip(known.Types).All(static pair => ReferenceEquals(pair.First, pair.Second)))
        {
            return known.Binding;
        }

        BlockBinding binding = BlockBinder.BindDynamic(parsed.Statement, types, isOfCursor, runner.Context);
        if (binding.IsReusable && parsed.Surrounded.Length <= DynamicLengthMax)
            (_dynamic ??= new DynamicPlan?[program.Steps.Count + 1])[runner.Next] = new DynamicPlan(parsed, types, binding);
        return binding;
    }

    private sealed record DynamicPlan(ParsedStatement Parsed, SqlType[] Types, BlockBinding Binding);

    private static BlockBinding Keep(ref BlockBinding? place, BlockBinding binding) => binding.IsReusable ? place = binding : binding;

    private static BlockBinding? FindValid(ref BlockBinding? place, BlockRunner runner)
    {
        if (place is not { } known)
            return null;
        foreach ((int slot, SqlType type) in known.Shapes)
        {
            if (!RowShapes.AreSame(type, runner.Variables.Types[slot]))
                return null;
        }

        // The lookups do not include the names of a trigger's transition tables.
        CatalogImage catalog = runner.Context.Catalog;
        return known.Catalog == catalog ? known
            : runner.Context.Frame.Transitions is not null || !known.Lookups.AreSameIn(known.Catalog, catalog) ? null
            : place = Move(known, catalog);
    }

    private static BlockBinding Move(BlockBinding binding, CatalogImage catalog)
    {
        StatementPlan? plan = binding.Plan is null ? null : binding.Plan with { Catalog = catalog };
        return binding with
        {
            Catalog = catalog,
            Plan = plan,
            Change = binding.Change is null ? null : new RowChange(plan!, [], settings: ""),
        };
    }
}
