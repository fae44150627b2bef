using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Definitions;

/// <summary>Reads the definitions of one catalog version, and converts those that are stored as text alone.</summary>
internal sealed class StoredDefinitions(CatalogImage catalog, EvaluationContext evaluation)
{
    private readonly Dictionary<long, Dictionary<DefinitionKey, DefinitionSite>> _sites = [];
    private readonly Dictionary<DefinitionKey, Definition> _definitions = [];

    public CatalogImage Catalog => catalog;

    public Dictionary<DefinitionKey, DefinitionSite> SitesOf(long id) =>
        _sites.GetValueOrDefault(id) ?? (_sites[id] = DefinitionSite.AllOf(catalog, id).ToDictionary(static site => site.Key));

    public DefinitionSite? Find(DefinitionKey key) => SitesOf(key.Owner).GetValueOrDefault(key);

    public Definition Get(DefinitionSite site) =>
        _definitions.GetValueOrDefault(site.Key) ?? (_definitions[site.Key] = DefinitionTable.Find(catalog, site) ?? Resolve(site));

    /// <summary>Returns the references of all texts of one part, such as the keys and the predicate of an index.</summary>
    public Definition Of(long id, DefinitionKind kind, long part = 0) => new("", [.. Enumerable.Range(0, int.MaxValue)
        .Select(i => Find(new(id, kind, part, i))).TakeWhile(static site => site is not null).SelectMany(site => Get(site!).References)]);

    /// <summary>Returns the definitions that some new objects could take over. An operator or a cast may do so in any text.</summary>
    public IEnumerable<DefinitionSite> FindContested(IEnumerable<SchemaObject?> added) => added.Where(each => each is Routine or Extension)
        .SelectMany(each => (each is Routine { IsCallable: true } ? catalog.Links.Mentioning(each.Name) : null) ?? TextUsers.All(catalog))
        .Distinct().SelectMany(id => SitesOf(id).Values);

    /// <summary>Finds what the names in a text mean now, whatever is stored.</summary>
    public Definition Resolve(DefinitionSite site) =>
        new DefinitionResolver(site.Text, Bind(site.Bind, out SqlException? fault), site.Key).Resolve(fault);

    /// <summary>Whether the text at a key resolves to the ids of a definition, and calls nothing besides.</summary>
    public bool Means(KeyValuePair<DefinitionKey, Definition> meant) => Resolve(Find(meant.Key)!) is var now && meant.Value.IsKeptBy(now)
        && (meant.Value.IsPartial || !now.FindCallees(catalog).Except(meant.Value.Needs).Any());

    /// <summary>Binds a text. An error is returned and not thrown, so that a broken definition blocks neither DDL nor a dump.</summary>
    public PlanContext Bind(Action<PlanContext> bind, out SqlException? fault)
    {
        EvaluationContext anybody = evaluation.As(Role.Administrator) with { SkipsPrivilegeChecks = true, OnlyDescribes = true };
        PlanContext plan = new(catalog, anybody, new ParameterTable([], names: null)) { Names = new UsedNames() };
        fault = null;
        try
        {
            bind(plan);
        }
        catch (SqlException error) when (error.SqlState is not ['5', '7', ..])
        {
            fault = error;
        }

        return plan;
    }

    /// <summary>
    /// Checks that all index expressions still bind, because their tables would otherwise be unusable. This is needed because the
    /// dependencies of a function's body are not tracked.
    /// </summary>
    /// <remarks>A table that was already broken in the catalog <paramref name="before"/> must not block other DDL.</remarks>
    public static void VerifyIndexes(CatalogImage after, CatalogImage? before = null)
    {
        foreach (Table table in TextUsers.WithCallingIndexes(after))
        {
            if (FindIndexFault(table) is { } error && (before?.FindTable(table.Id) is not { } old || FindIndexFault(old) is null))
                throw error;
        }
    }

    private static SqlException? FindIndexFault(Table table)
    {
        try
        {
            foreach (string text in table.Indexes.SelectMany(static index => index.Expressions))
                _ = RowExpression.Bind(table, text, isCondition: false);
            return null;
        }
        catch (SqlException error)
        {
            return error;
        }
    }
}
