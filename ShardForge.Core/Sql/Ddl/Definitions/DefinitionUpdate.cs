using ShardForge.Sql.Binder;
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
        if (!context.Change.ChangedIds.Any() && context.Change.RenamedSchemas.Count == 0)
            return;
        await ReloadAsync().ConfigureAwait(false);
        HashSet<uint> changed = [.. context.Change.ChangedIds.SelectMany(FindChanged), .. context.Change.RenamedSchemas];
        DefinitionSite[] users = [.. FindUsers(changed).UnionBy(FindContested(), static site => site.Key)];
        Dictionary<DefinitionKey, Definition> meant = users.ToDictionary(static site => site.Key, _before.Get);
        HashSet<DefinitionKey> rewritten = [.. meant.Keys.Where(key => _after.Find(key)!.Text != meant[key].Text)];
        await PrintAsync(meant.Keys.Except(rewritten), key => new(meant[key], _before.Catalog, _after.Catalog)).ConfigureAwait(false);
        Dictionary<DefinitionKey, Definition> lost = meant.Where(each => !_after.Means(each) && _before.Means(each))
            .Concat(context.NewDefinitions).DistinctBy(static each => each.Key).ToDictionary();
        DefinitionKey[] broken = [.. lost.Keys.Intersect(rewritten)];
        if ((broken is [] ? await PinAsync(lost, IsOverloaded).ConfigureAwait(false) : broken)
            .Select(_after.Find).FirstOrDefault() is { } first)
        {
            throw CannotFollow(_after.Resolve(first).Fault?.Message
                ?? $"A name in the definition of {first.Name} would refer to another object.");
        }

        Store(context.Change.ChangedIds, isRedefined: id => _after.Catalog.FindTable(id) is null || HasNewTypes(id));
    }

    /// <summary>Makes texts mean the given ids: with casts, or else by id. Returns those for which nothing helps.</summary>
    public async ValueTask<DefinitionKey[]> PinAsync(Dictionary<DefinitionKey, Definition> meant, Func<Routine, bool> isContested)
    {
        DefinitionKey[] lost = [.. meant.Keys];
        foreach (bool isById in (bool[])[false, true])
        {
            lost = FindLost();

            // An operator that is refused in new definitions stays refused, because it would keep their authors from repeating them.
            IEnumerable<DefinitionKey> open = lost.Where(key => !isById
                || (!meant[key].IsPartial && _after.Resolve(_after.Find(key)!).Fault?.Hint != ExtensionResolver.ReplacementHint));
            await PrintAsync(open, key => new(meant[key], _before.Catalog, _after.Catalog)
            {
                SpellsOut = [ReferenceKind.Object],
                Pins = routine => isContested(routine) && _after.Catalog.Defined.FindRoutines(routine.Name, [routine.Schema]).Count > 1,
                PinsById = isById,
            }).ConfigureAwait(false);
        }

        return FindLost();

        DefinitionKey[] FindLost() => Array.FindAll(lost, key => !_after.Means(new(key, meant[key])));
    }

    /// <summary>Writes the references of the objects' new texts, or of all their texts, and completes the change.</summary>
    public void Store(IEnumerable<long> ids, Func<long, bool> isRedefined)
    {
        foreach (long id in ids)
            Store(id, isRedefined(id));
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
        if (Definition.NameOf(before, oid) is null || Definition.NameOf(after, oid) is null)
            return [];
        uint[] renamed = [.. (before.FindTable(id)?.Indexes ?? []).Select(static index => Oids.Of(index.Oid)).Append(oid).Where(IsRenamed)];
        return renamed is [] && Definition.ColumnsOf(before, oid).SequenceEqual(Definition.ColumnsOf(after, oid)) ? [] : [oid, .. renamed];
    }

    private bool IsOverloaded(Routine routine) => context.Change.OverloadedNames.Contains((routine.Schema, routine.Name));

    /// <summary>Returns the unchanged definitions in which a new overload, operator, cast or extension could be chosen.</summary>
    private IEnumerable<DefinitionSite> FindContested() => _before
        .FindContested(context.Change.ChangedIds.Select(id => _after.Catalog.Defined.Find(Oids.Of(id)))
            .Where(each => each is not Routine routine || IsOverloaded(routine)))
        .Where(site => _after.Find(site.Key)?.Text == site.Text);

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
               where site.Key.Kind == DefinitionKind.Query
                   ? reachesViews || _before.Get(site).References.Any(static each => each.Kind == ReferenceKind.Alias)
                   : !hasNewTypes || site.Key.Kind == DefinitionKind.Rule
               where _after.Find(site.Key) is { } now && (isOfType || now.Text == site.Text)
               where site.Key.Kind > DefinitionKind.Query
                   || _before.Get(site).References.Any(each => changed.Contains(each.Source) || each.Kind == ReferenceKind.Value
                       || (each.Kind, each.Part) == (ReferenceKind.Literal, SqlTypes.RegProcedure.Oid))
               select site;
    }

    /// <returns>Whether a text has changed.</returns>
    private async ValueTask PrintAsync(IEnumerable<DefinitionKey> keys, Func<DefinitionKey, DefinitionPrinter> printerOf)
    {
        Dictionary<DefinitionKey, string> texts = keys.Select(key => (Key: key, Text: printerOf(key).Print()))
            .Where(each => each.Text != _after.Find(each.Key)!.Text).ToDictionary();
        if (texts.Count == 0)
            return;
        long[] owners = [.. texts.Keys.Select(static key => key.Owner).Distinct().Order()];
        context.Change.Reprinted.UnionWith(owners.Except(context.Change.ChangedIds));
        foreach (long id in owners)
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
        bool isStored = !context.Store.Client.Context.StoresAsRelease03;
        foreach (DefinitionKey key in _before.SitesOf(id).Keys.Union(_after.SitesOf(id).Keys))
        {
            DefinitionSite? site = _after.Find(key);
            if (site?.Text == _before.Find(key)?.Text && !isRedefined)
                continue;
            Definition? resolved = site is null ? null : _after.Resolve(site);

            // A new cast or operator of such a type could take over the text, so it must wait until it can see that.
            context.Change.UsedObjects.UnionWith(resolved?.FindUnnamedTypes(_after.Catalog) ?? []);
            byte[]? value = isStored && resolved is { Fault: null, References.Count: > 0 } ? DefinitionTable.ValueOf(key, resolved) : null;
            _after.Catalog.Contents.Rows.TryGet(DefinitionTable.KeyOf(key), out byte[]? old);
            if (!CatalogDifference.AreEqual(old, value))
                context.Store.Put(DefinitionTable.KeyOf(key), value);
        }
    }

    private async ValueTask ReloadAsync()
    {
        CatalogImage catalog = await context.Evaluation.Server!.SessionAs<IDdlSession>().Engine.Catalogs
            .ReadAsync(context.Store, context.Cancellation).ConfigureAwait(false);

        // Another session may have the schema of a new overload in its search path.
        IEnumerable<string> others = context.Change.OverloadedNames.Select(static each => each.Schema).Except([SystemRelation.PgCatalog]);
        _after = new StoredDefinitions(catalog, context.Evaluation with
        {
            Host = context.Evaluation.Server!.With(catalog),
            SearchPath = [.. context.Evaluation.SearchPath.Union(others)],
        });
    }
}
