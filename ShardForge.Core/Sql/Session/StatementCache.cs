using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>A parsed SQL text, with the most recent plans of each of its statements.</summary>
internal sealed class PreparedText(IReadOnlyList<ParsedStatement> statements, IReadOnlyDictionary<string, int>? parameterNames)
{
    private readonly PlanVariants[] _plans = [.. statements.Select(static _ => new PlanVariants())];

    private readonly StatementShape?[] _shapes = new StatementShape?[statements.Count];

    public IReadOnlyList<ParsedStatement> Statements { get; } =
        [.. statements.Select(static parsed => parsed with { Statement = TableFromQuery.Rewrite(parsed.Statement) })];

    /// <summary>The highest n of any <c>$n</c>.</summary>
    public int ParameterCount { get; } = statements.Select(static parsed => parsed.ParameterCount).DefaultIfEmpty().Max();

    /// <summary>The number of each named parameter, or null if the parameters are positional.</summary>
    public IReadOnlyDictionary<string, int>? ParameterNames { get; } = parameterNames;

    /// <summary>
    /// The fast path of a text that is one point read or short scan, or null if it has none or has not been executed yet.
    /// </summary>
    public KeyQuery? KeyQuery { get; set; }

    /// <summary>The fast path of a text that changes one row, or null if it has none or has not been executed yet.</summary>
    public RowChange? RowChange { get; set; }

    /// <summary>Returns the text for another database, without the plans.</summary>
    public PreparedText CopyUnplanned()
    {
        PreparedText copy = new(Statements, ParameterNames);
        for (int i = 0; i < _shapes.Length; i++)
            copy._shapes[i] = _shapes[i]?.Copy();
        return copy;
    }

    public StatementShape ShapeOf(int index) => _shapes[index] ??= new StatementShape(Statements[index], ParameterNames);

    /// <summary>
    /// Returns a cached plan of a statement, or plans it again if none has these settings and parameter types, fits these values, and has
    /// current statistics and catalog objects.
    /// </summary>
    public StatementPlan GetPlan(
        int index, CatalogImage catalog, StatementParameter[] parameters, EvaluationContext evaluation, string settings) =>
        GetPlan(index, new PlanRequest(catalog, parameters, evaluation, settings));

    public StatementPlan GetPlan(int index, in PlanRequest request)
    {
        if (_plans[index].Find(request) is { } kept)
            return kept;
        SqlType[] types = Array.ConvertAll(request.Parameters, static parameter => parameter.Type);
        CatalogDependencies lookups = new();
        StatementPlan plan;
        using (CatalogDependencies.Record(lookups))
            plan = CreatePlan(index, request, new ParameterTable(types, ParameterNames) { AreUnchecked = true });
        if (plan.IsReusable && !request.Evaluation.OnlyDescribes)
            _plans[index].Add(plan, request, types, lookups);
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

    /// <summary>Returns a statement's most recent plan, which may be out of date.</summary>
    public StatementPlan? FindPlan(int index) => _plans[index].Latest;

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

/// <summary>
/// An LRU cache of parsed SQL texts and their plans (the plan cache), so that a repeated text is neither parsed nor planned again.
/// </summary>
/// <param name="bytesMax">The limit on the estimated memory of all texts.</param>
internal sealed class StatementCache(long bytesMax)
{
    private const int TextsMax = 1_024;
    private const int TextLengthMax = 16_384;

    // A rough estimate of the syntax tree and the plan, which grow with the text.
    private const int TextOverheadBytes = 2_048, BytesPerCharacter = 64;

    private readonly Lock _gate = new();
    private readonly Dictionary<TextKey, LinkedListNode<(TextKey Key, PreparedText Text)>> _texts = [];
    private readonly LinkedList<(TextKey Key, PreparedText Text)> _lastUsed = new();
    private readonly StrongBox<long> _bytes = new();

    // The databases of tenants and of tests get the same texts, so each takes the syntax tree from the one that was added last.
    private readonly Dictionary<TextKey, PreparedText> _ofAnyDatabase = [];
    private DatabaseId _database;

    /// <summary>The estimated memory of the cached texts.</summary>
    public long Bytes => Volatile.Read(ref _bytes.Value);

    /// <summary>Returns the same cache for another database. Its texts are kept apart, so that they keep their own plans.</summary>
    public StatementCache For(DatabaseId database)
    {
        StatementCache copy = (StatementCache)MemberwiseClone();
        copy._database = database;
        return copy;
    }

    /// <summary>
    /// The cache key. <paramref name="ParameterNames"/> joins the names in parameter order, and is empty for positional parameters.
    /// </summary>
    private readonly record struct TextKey(string Text, string ParameterNames, DatabaseId Database)
    {
        public TextKey InAnyDatabase => this with { Database = default };
    }

    /// <exception cref="SqlException">The text has a syntax error.</exception>
    public PreparedText Get(string text, IReadOnlyList<string>? parameterNames, CancellationToken cancellationToken = default)
    {
        if (text.Length > TextLengthMax)
            return Parse(text, parameterNames, cancellationToken);
        TextKey key = new(text, parameterNames is null ? "" : string.Join('\n', parameterNames), _database);
        PreparedText? parsed;
        lock (_gate)
        {
            if (_texts.TryGetValue(key, out LinkedListNode<(TextKey Key, PreparedText Text)>? found))
            {
                _lastUsed.Remove(found);
                _lastUsed.AddFirst(found);
                return found.Value.Text;
            }

            parsed = _ofAnyDatabase.GetValueOrDefault(key.InAnyDatabase);
        }

        PreparedText prepared = parsed?.CopyUnplanned() ?? Parse(text, parameterNames, cancellationToken);
        lock (_gate)
        {
            if (_texts.TryAdd(key, null!))
            {
                _texts[key] = _lastUsed.AddFirst((key, prepared));
                _bytes.Value += SizeOf(key);
                _ofAnyDatabase[key.InAnyDatabase] = prepared;
            }

            while (_texts.Count > TextsMax || _bytes.Value > bytesMax)
            {
                (TextKey oldest, PreparedText evicted) = _lastUsed.Last!.Value;
                _bytes.Value -= SizeOf(oldest);
                _texts.Remove(oldest);
                _lastUsed.RemoveLast();
                if (_ofAnyDatabase.GetValueOrDefault(oldest.InAnyDatabase) == evicted)
                    _ofAnyDatabase.Remove(oldest.InAnyDatabase);
            }
        }

        return prepared;
    }

    private static PreparedText Parse(string text, IReadOnlyList<string>? parameterNames, CancellationToken cancellationToken)
    {
        Dictionary<string, int>? numbers = null;
        if (parameterNames is not null)
        {
            numbers = new Dictionary<string, int>(StringComparer.OrdinalIgnoreCase);
            for (int i = 0; i < parameterNames.Count; i++)
                numbers[parameterNames[i]] = i + 1;
        }

        using Interrupts.Scope scope = Interrupts.Watch(cancellationToken);
        return new(
            SqlParser.Parse(text, numbers is null ? null : new HashSet<string>(numbers.Keys, StringComparer.OrdinalIgnoreCase)), numbers);
    }

    private static long SizeOf(TextKey key) => TextOverheadBytes + ((long)BytesPerCharacter * key.Text.Length);
}
