using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Events;

/// <summary>Computes the rows of <c>pg_event_trigger_dropped_objects()</c>: the objects and parts that only the old catalog has.</summary>
/// <remarks>An object is original if the statement names it, and normal if it needs a dropped one without being a part of it.</remarks>
internal sealed class DropReport(DdlOutcome outcome)
{
    private readonly CatalogImage _before = outcome.Before.Catalog, _after = outcome.After.Catalog;

    // The objects of both catalogs are listed, but IsNormal has a meaning only for those of the old one.
    private readonly record struct Entry(ObjectAddress Address, bool IsNormal);

    private IReadOnlyList<AlterAction> Actions => (outcome.Statement as Alter)?.Actions ?? [];

    public IReadOnlyList<SqlValue[]> Read()
    {
        if (outcome.Statement is not (Drop or DropOwned or DropRowRule or DropStatistics)
            && !Actions.Any(static action => action is DropColumn or DropConstraint or DropExpression or SetColumnDefault { Value: null }))
        {
            return [];
        }

        // The internal triggers of a foreign key also leave the table that it references.
        long[] ids = [.. outcome.Changed.Union(outcome.Changed.SelectMany(id => _before.FindTable(id)?.ForeignKeys ?? [])
            .Select(static key => key.ReferencedTable))];
        HashSet<(string, uint, int)> kept = [.. ids.SelectMany(id => List(id, _after)).Select(static each => each.Address.Key)];
        HashSet<uint> named = [.. outcome.Statement is Drop drop
            ? drop.Names.Select(name => outcome.Before.Finder.Find(drop.Kind, name)?.Oid ?? 0) : []];
        IEnumerable<Entry> schemas = _before.Schemas.Where(name => Actions.Count == 0 && !_after.HasSchema(name))
            .Select(name => new Entry(ObjectAddress.Of(NamedObject.Of(_before.Objects.FindSchema(name)!), _before), IsNormal: false));
        return [.. schemas.Concat(ids.SelectMany(id => List(id, _before))).Where(each => !kept.Contains(each.Address.Key))
            .Select(each => (Entry: each, IsOriginal: IsOriginal(each.Address, named))).OrderBy(static each => !each.IsOriginal)
            .Select(static each => Row(each.Entry.Address, each.IsOriginal, each.Entry.IsNormal && !each.IsOriginal))];
    }

    private bool IsOriginal(ObjectAddress address, HashSet<uint> named) => outcome.Statement switch
    {
        // An index shares its oid with its constraint, a view with its rule, and a composite type with its relation.
        Drop => named.Contains(address.Oid) && address is { Column: null, Class: not ("pg_constraint" or "pg_rewrite") }
            && address.Type != "composite type",
        DropOwned drop => address.Column is null && address.Class != "pg_rewrite" && address.Type != "composite type"
            && drop.Roles.Any(role => outcome.Before.Evaluation.Server!.GetRole(role).Oid == _before.Security.OwnerOf(address.Oid)),
        DropRowRule drop => address.Class != "pg_constraint" && address.Names[^1] == drop.Name,
        DropStatistics => true,
        _ => Actions.Any(action => action switch
        {
            DropColumn drop => address.SubId > 0 && address.Column!.Name == drop.Column,
            DropConstraint drop => address.Class == "pg_constraint" && address.Names.Concat(address.Arguments).Last() == drop.Constraint,
            DropExpression drop => address.Class == "pg_attrdef" && address.Column!.Name == drop.Column,
            SetColumnDefault drop => address.Class == "pg_attrdef" && address.Column!.Name == drop.Column,
            _ => false,
        }),
    };

    private bool IsGone(long id) => NamedObject.Find(_before, Oids.Of(id)) is not null && NamedObject.Find(_after, Oids.Of(id)) is null;

    private IEnumerable<Entry> List(long id, CatalogImage catalog)
    {
        if (NamedObject.Find(catalog, Oids.Of(id)) is not { } item || item.Kind == ObjectKind.EventTrigger)
            return [];
        bool isPart = item.Extension is not null || item.Relation?.Sequence?.OwnerTable > 0 || IsGone(item.Relation?.Table?.Parent ?? 0);
        Entry whole = new(ObjectAddress.Of(item, catalog), !isPart || !_after.HasSchema(item.Schema!));
        return item switch
        {
            { Definition: UserType type } => [whole, .. PartsOf(type, catalog)],
            { Relation: { Sequence: null } relation } => [whole, .. PartsOf(relation, catalog)],
            _ => [whole],
        };
    }

    private IEnumerable<Entry> PartsOf(UserType definition, CatalogImage catalog)
    {
        SqlType type = catalog.Types.Get(definition.Oid);
        RelationEntry? relation = definition.Kind == UserTypeKind.Composite ? catalog.Objects.GetRelation(definition.Id) : null;
        return
        [
            new(ObjectAddress.Of(type.Array), IsNormal: false),
            .. definition.Checks.Select(check => new Entry(ObjectAddress.Of(check, type), !IsGone(definition.Id))),
            .. relation is null ? [] : ColumnsOf(relation).Prepend(new Entry(ObjectAddress.Of(relation), IsNormal: false)),
        ];
    }

    // The columns of a dropped relation are not listed.
    private IEnumerable<Entry> ColumnsOf(RelationEntry relation) => IsGone(Oids.IdOf(relation.Oid)) ? []
        : relation.Columns.Select(static column => new Entry(ObjectAddress.Of(column), IsNormal: true));

    private IEnumerable<Entry> PartsOf(RelationEntry relation, CatalogImage catalog)
    {
        long id = Oids.IdOf(relation.Oid);
        SqlType row = catalog.Types.Get(CatalogTypes.RowOidOf(relation));
        bool isCascade = !IsGone(id) && Actions.Count == 0;
        IEnumerable<RowRule> rules = catalog.FindRules(id)?.All ?? [];
        return
        [
            new(ObjectAddress.Of(row), IsNormal: false), new(ObjectAddress.Of(row.Array), IsNormal: false), .. ColumnsOf(relation),
            .. relation.Columns.Where(static column => column.Expression is not null).Select(column => new Entry(
                ObjectAddress.OfDefault(column), isCascade || IsGone(column.Column?.SequenceId ?? 0))),
            .. relation.Constraints.Select(constraint => new Entry(ObjectAddress.Of(constraint), constraint.Kind == 'c'
                || (constraint.ForeignKey is { } key && (isCascade || IsGone(key.ReferencedTable))))),
            .. relation.Indexes.Select(index => new Entry(ObjectAddress.Of(index), isCascade && index.Index!.Expressions.Any())),
            .. rules.Select(rule => new Entry(ObjectAddress.Of(rule, relation),
                !IsGone(id) || rule.Conditions.Any() || (rule is Trigger trigger && IsGone(Oids.IdOf(trigger.Function))))),
            .. relation.Table?.Statistics.Select(static each => new Entry(ObjectAddress.Of(each), IsNormal: false)) ?? [],
            .. relation.View is { } view
                ? [new Entry(ObjectAddress.OfRule(relation.Oid, RewriteRuleBuilder.OfView, relation), view.Sources.Any(IsGone))]
                : InternalTriggers.Of(relation.Table!, catalog).Select(each => new Entry(ObjectAddress.Of(each, relation), false)),
        ];
    }

    private static SqlValue[] Row(ObjectAddress address, bool isOriginal, bool isNormal) =>
    [
        Number(address.ClassOid), Number(address.Oid), Number(address.SubId), Flag(isOriginal), Flag(isNormal), Flag(address.IsTemporary),
        Text(address.Type), Text(address.Schema), Text(address.Name), Text(address.Identity),
        Cell.Array(SqlTypes.Text, address.Names.Select(Text)), Cell.Array(SqlTypes.Text, address.Arguments.Select(Text)),
    ];
}
