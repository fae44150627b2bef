using ShardForge.Metadata;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Definitions;

/// <summary>Brings the stored definitions in step with a finished catalog change, whichever statement has made it.</summary>
/// <remarks>
/// Each definition that refers to a changed object is printed for the new catalog, and resolved there. Unless that gives the same ids, the
/// change is refused: an index would otherwise disagree with its rows. A definition that was broken before blocks nothing.
/// </remarks>
internal sealed class DefinitionUpdate(DdlContext context)
{
    private readonly StoredDefinitions _before = context.Definitions;
    private StoredDefinitions _after = context.Definitions;

    public static SqlException CannotFollow(string detail) =>
        new(SqlState.FeatureNotSupported, "a definition cannot follow this change") { Detail = detail };

    public async ValueTask RunAsync()
    {
        if (!context.Change.ChangedIds.Any())
            return;
        await ReloadAsync().ConfigureAwait(false);
        HashSet<uint> changed = [.. context.Change.ChangedIds.SelectMany(FindChanged)];
        DefinitionSite[] users = [.. FindUsers(changed)];
        DefinitionSite[] kept = Array.FindAll(users, site => _after.Find(site.Key)!.Text == site.Text);
        await PrintAsync(kept, pins: null).ConfigureAwait(false);
        DefinitionSite[] lost = Array.FindAll(users, site => !IsKept(site, _after) && IsKept(site, _before));
        await PrintAsync(lost.Intersect(kept), routine => changed.Contains(routine.Oid)).ConfigureAwait(false);
        if (Array.Find(lost, site => !IsKept(site, _after)) is { } broken)
        {
            throw CannotFollow(_after.Resolve(_after.Find(broken.Key)!).Fault?.Message
                ?? $"A name in the definition of {broken.Name} would refer to another object.");
        }

        foreach (long id in context.Change.ChangedIds)
            Store(id, isRedefined: _after.Catalog.FindTable(id) is null || HasNewTypes(id));
        context.Change.Finish();
    }

    /// <summary>Rewrites the literals of a type that is about to change. <paramref name="adapt"/> edits each view besides.</summary>
    public void RewriteValues(UserType changed, Func<SqlValue, SqlType, SqlType, SqlValue> convert, Func<View, View>? adapt = null)
    {
        CatalogImage catalog = context.Catalog;
        UserTypes types = catalog.Types.With(changed.Oid, changed);
        foreach (long id in TextUsers.All(catalog))
        {
            if (catalog.FindView(id) is { } view && adapt?.Invoke(view) is { } adapted && !adapted.Reads.SequenceEqual(view.Reads))
                context.Change.Put(adapted);
            DefinitionSite.Rewrite(catalog, id, item => Put(item is View printed ? adapt?.Invoke(printed) ?? item : item),
                site => new DefinitionPrinter(_before.Get(site), catalog, catalog) { Respell = Respell }.Print());
            if (catalog.FindTable(id)?.Columns.Any(column => WithMissing(column) != column) == true)
                Put(context.Change.GetCurrent(id) with { Columns = [.. context.Change.GetCurrent(id).Columns.Select(WithMissing)] });
        }

        Column WithMissing(Column column) => column.Missing is { } text ? column with { Missing = Respell(column.Type, text) } : column;

        string Respell(SqlType type, string text) => !type.Contains(changed.Oid) || types.Find(type.Oid) is not { } next ? text
            : next.Format.Format(convert(type.Format.Parse(text, context.Evaluation), type, next), EvaluationContext.Default);
    }

    /// <summary>Returns the OIDs whose references may be spelled otherwise after the change of an object.</summary>
    private IEnumerable<uint> FindChanged(long id)
    {
        (CatalogImage before, CatalogImage after, uint oid) = (_before.Catalog, _after.Catalog, Oids.Of(id));
        if (after.Defined.Find(oid) is Routine { IsCallable: true } routine
            && context.Change.OverloadedNames.Contains((routine.Schema, routine.Name)))
        {
            return before.Defined.FindRoutines(routine.Name, [routine.Schema]).Select(static each => each.Oid).Except([oid])
                .Concat(IsRenamed(oid) ? [oid] : []);
        }

        if (Definition.NameOf(before, oid) is null || Definition.NameOf(after, oid) is null)
            return [];
        uint[] renamed = [.. (before.FindTable(id)?.Indexes ?? []).Select(static index => Oids.Of(index.Oid)).Append(oid).Where(IsRenamed)];
        return renamed is [] && Definition.ColumnsOf(before, oid).SequenceEqual(Definition.ColumnsOf(after, oid)) ? [] : [oid, .. renamed];
    }

    private bool IsRenamed(uint oid) =>
        Definition.NameOf(_before.Catalog, oid) is { } old && Definition.NameOf(_after.Catalog, oid) is { } now && old != now;

    // As in PostgreSQL, ALTER COLUMN … TYPE resolves the table's own expressions again.
    private bool HasNewTypes(long id) => _before.Catalog.FindTable(id) is { } old && _after.Catalog.FindTable(id) is { } now
        && old.Columns.Join(now.Columns, static each => each.Id, static each => each.Id,
            static (left, right) => left.DeclaredType != right.DeclaredType).Contains(value: true);

    private IEnumerable<DefinitionSite> FindUsers(HashSet<uint> changed)
    {
        // A literal can have a type whose name the text does not contain. A view binds the columns of its sources by id.
        CatalogImage catalog = _before.Catalog;
        bool isOfType = changed.Any(oid => catalog.Defined.Find(oid) is not (null or Routine));
        bool reachesViews = changed.Any(oid => IsRenamed(oid) || catalog.Defined.Find(oid) is not null
            || catalog.Defined.Types.FindRow(oid | CatalogTypes.RowBit) is not null);
        IEnumerable<long> candidates = isOfType ? TextUsers.All(catalog) : changed.SelectMany(
            oid => TextUsers.Reaching(catalog, Oids.IdOf(oid), Definition.NameOf(catalog, oid)!.Value.Name).Append(Oids.IdOf(oid)));
        return from id in candidates.Distinct()
               let hasNewTypes = HasNewTypes(id)
               from site in _before.SitesOf(id).Values
               where site.Key.Kind == DefinitionKind.Query ? reachesViews : !hasNewTypes || site.Key.Kind == DefinitionKind.Rule
               where _after.Find(site.Key) is { } now && (isOfType || now.Text == site.Text)
               where site.Key.Kind > DefinitionKind.Query
                   || _before.Get(site).References.Any(each => changed.Contains(each.Source) || each.Kind == ReferenceKind.Value)
               select site;
    }

    private bool IsKept(DefinitionSite site, StoredDefinitions where) => _before.Get(site).IsKeptBy(where.Resolve(where.Find(site.Key)!));

    private async ValueTask PrintAsync(IEnumerable<DefinitionSite> sites, Func<Routine, bool>? pins)
    {
        Dictionary<DefinitionKey, string> texts = sites
            .Select(site => (site.Key,
                Text: new DefinitionPrinter(_before.Get(site), _before.Catalog, _after.Catalog) { Pins = pins }.Print()))
            .Where(each => each.Text != _after.Find(each.Key)!.Text).ToDictionary();
        if (texts.Count == 0)
            return;
        foreach (long id in texts.Keys.Select(static key => key.Owner).Distinct().Order())
            DefinitionSite.Rewrite(_after.Catalog, id, Put, site => texts.GetValueOrDefault(site.Key, site.Text));
        context.Change.Finish();
        await ReloadAsync().ConfigureAwait(false);
    }

    private void Put(object item)
    {
        if (item is Table table)
            context.Change.Replace(table, table);
        else if (item is View view)
            context.Change.Put(view);
        else if (item is RowRules rules)
            context.Change.Put(rules);
        else
            context.Change.Put((SchemaObject)item);
    }

    /// <summary>Writes the references of an object's new texts. Another transaction may be adding an index to it meanwhile.</summary>
    private void Store(long id, bool isRedefined)
    {
        bool isStored = context.Store.Client.Context.Features.IsAgreed(FeatureLevels.Definitions);
        foreach (DefinitionKey key in _before.SitesOf(id).Keys.Union(_after.SitesOf(id).Keys))
        {
            DefinitionSite? site = _after.Find(key);
            if (site?.Text == _before.Find(key)?.Text && !isRedefined)
                continue;
            byte[]? value = isStored && site is not null && _after.Resolve(site) is { Fault: null, References.Count: > 0 } resolved
                ? DefinitionTable.ValueOf(key, resolved) : null;
            _after.Catalog.Contents.Rows.TryGet(DefinitionTable.KeyOf(key), out byte[]? old);
            if (!CatalogDifference.AreEqual(old, value))
                context.Store.Put(DefinitionTable.KeyOf(key), value);
        }
    }

    private async ValueTask ReloadAsync()
    {
        CatalogImage catalog = await context.Schema.Session.Engine.Catalogs.ReadAsync(context.Store, context.Cancellation)
            .ConfigureAwait(false);
        _after = new StoredDefinitions(catalog, context.Evaluation with { Host = context.Evaluation.Server!.With(catalog) });
    }
}
