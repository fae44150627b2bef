using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Types;

namespace ShardForge.Admin.Restoring;

/// <summary>Keeps the meaning of the definitions that <paramref name="import"/> has brought, and of those that the target had.</summary>
/// <remarks>
/// An index on <c>f(a)</c> was filled by <c>f(bigint)</c>, and the other catalog has <c>f(int)</c>. Or a default draws from a sequence
/// that is restored under another name. <paramref name="context"/> has the catalog after the import.
/// </remarks>
internal sealed class ImportedDefinitions(TableImport import, StoredDefinitions source, StoredDefinitions target, DdlContext context)
{
    /// <returns>Sentences about the imported definitions that need something which the target lacks.</returns>
    public async Task<string[]> KeepAsync()
    {
        Dictionary<DefinitionKey, Definition> meant = FindImported().Concat(FindContested()).ToDictionary();
        DefinitionUpdate update = new(context);
        DefinitionSite[] lost = [.. (await update.PinAsync(meant, isContested: static _ => true).ConfigureAwait(false))
            .Select(key => context.Definitions.Find(key)!)];
        if (Array.Find(lost, site => site.Key.Kind == DefinitionKind.Index || target.Find(site.Key) is not null) is { } first)
            throw TableImport.ConflictError($"A name in the definition of {first.Name} would refer to another object of the cluster");
        update.Store(import.Added.Values.Union(context.Change.ChangedIds), isRedefined: id => id >= target.Catalog.NextId);
        return Array.ConvertAll(lost, static site => $"The definition of {site.Name} refers to a missing or changed object.");
    }

    // A policy may have been left out. Columns and fields keep their names.
    private IEnumerable<KeyValuePair<DefinitionKey, Definition>> FindImported() =>
        from added in import.Added
        from sites in DefinitionSite.AllOf(source.Catalog, Oids.IdOf(added.Key))
            .Where(site => site.Key.Kind != DefinitionKind.Rule || import.Added.ContainsKey(Oids.Of(site.Key.Part)))
            .Zip(DefinitionSite.AllOf(context.Catalog, added.Value))
        let definition = source.Get(sites.First)
        where definition.Fault is null
        select KeyValuePair.Create(sites.Second.Key, definition with
        {
            IsPartial = definition.Needs.Any(oid => import.FindOid(oid) is null),
            References = [.. from each in definition.References
                             let oid = each.Kind <= ReferenceKind.Literal ? import.FindOid(each.Oid) : null
                             where oid is not null
                             select each with { Oid = oid.Value }],
        });

    private IEnumerable<KeyValuePair<DefinitionKey, Definition>> FindContested() => target
        .FindContested(import.Added.Keys.Select(source.Catalog.Defined.Find))
        .Select(site => KeyValuePair.Create(site.Key, target.Get(site))).Where(target.Means);
}
