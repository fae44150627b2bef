using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The <c>pg_catalog</c> relations that describe schemas, tables, columns, indexes and constraints.</summary>
internal static class ObjectRelations
{
    private const int HeapMethod = 2;
    public const int BtreeMethod = 403;

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_namespace"] = new SystemRows<SchemaEntry>(static server => server.Objects.Schemas)
        {
            IsCached = true,
            ["oid"] = static schema => Number(schema.Oid),
            ["nspname"] = static schema => Text(schema.Name),
            ["nspacl"] = static schema => Access(schema.Access),
            ["nspowner"] = static schema =>
                Number(schema.Role),
        },
        ["pg_class"] = new SystemRows<RelationEntry>(static server => server.Objects.Relations)
        {
            IsCached = true,
            ["oid"] = static relation => Number(relation.Oid),
            ["relname"] = static relation => Text(relation.Name),
            ["relnamespace"] = static relation => Number(relation.Schema.Oid),
            ["relowner"] = static relation => Number(relation.Role),
            ["relacl"] = static relation => Access(relation.Access),
            ["relam"] = static relation => Number(
                relation.Index is { } index ? TypeRelations.OidOfMethod(index.MethodName)
                    : relation.Table is { } table ? table.IsPartitioned ? 0 : HeapMethod : relation.Kind == 'r' ? HeapMethod : 0),
            ["reloptions"] = static relation => (relation.Index?.Options ?? relation.Table?.Options ?? relation.View?.Options)
                ?.Where(static option => !option.StartsWith("toast.", StringComparison.Ordinal)).ToArray() is [_, ..] options
                ? Cell.Array(SqlTypes.Text, options.Select(Text)) : SqlValue.Null,

            // As in PostgreSQL, a table's number changes when it is rewritten or truncated.
            ["relfilenode"] = static relation => Number(relation.Kind == 'v' || relation.Table?.IsPartitioned == true ? 0
                : relation is { Index: null, Table.StorageId: < 0 and long storage } ? (1L << 31) + (-storage % int.MaxValue)
                : relation.Oid),
            ["relhasindex"] = static relation => Flag(relation.Indexes.Count > 0),
            ["reltype"] = static relation => Number(CatalogTypes.RowOidOf(relation)),
            ["relkind"] = static relation =>
                Letter(relation.Table?.IsPartitioned != true ? relation.Kind : relation.Index is null ? 'p' : 'I'),
            ["relispartition"] = static relation => Flag(PartitionRelations.ParentOf(relation) != 0),
            ["relhassubclass"] = static relation => Flag(relation is { Index: null, Table.HasHadHeirs: true }
                || (relation.Table is { IsPartitioned: true, Catalog: { } catalog }
                    && PartitionRelations.PartitionsOf(relation, catalog).Any())),
            ["relpartbound"] = static relation =>
                Text(relation is { Index: null, Table.Parent: not 0 } ? PartitionRelations.BoundOf(relation) : null),
            ["relnatts"] = static relation => Number(relation.Attributes.Count()),
            ["relchecks"] = static relation => Number(relation.Kind == 'r' ? relation.Table?.Checks.Count ?? 0 : 0),
            ["relispopulated"] = static relation => Flag(relation.View?.IsPopulated != false),
            ["relreplident"] = static relation => Letter(relation is { Index: null, Table: { } table } ? (char)table.ReplicaIdentity : 'n'),
        }.With("reltuples", StatisticsRelations.CountRows).With("relpages", StatisticsRelations.CountPages)
            .With("relhastriggers", RowRuleRelations.HasTriggers).With("relrowsecurity", RowRuleRelations.HasRowSecurity)
            .With("relpersistence", static (relation, _) => Letter(SchemaNames.IsTemporary(relation.Schema.Name) ? 't'
                : (relation.Sequence?.IsUnlogged ?? relation.Table?.IsUnlogged) == true ? 'u' : 'p'))
            .With("relhasrules", RewriteRelations.HasRules)
            .With("relforcerowsecurity",
                static (relation, context) => Flag(RowRuleRelations.Has(relation, context, static rules => rules.ForcesRowSecurity))),
        ["pg_attribute"] = new SystemRows<ColumnEntry>(
            static server => server.Objects.Relations.SelectMany(static relation => relation.Attributes))
        {
            IsCached = true,
            ["attrelid"] = static column => Number(column.Relation.Oid),
            ["attname"] = static column => Text(column.Name),
            ["atttypid"] = static column => Number(column.IsDropped ? 0 : column.Type.Oid),
            ["attisdropped"] = static column => Flag(column.IsDropped),
            ["attlen"] = static column => Number(column.Type.Length),
            ["attnum"] = static column => Number(column.Number),
            ["attcacheoff"] = static _ => Number(-1),
            ["atttypmod"] = static column => Number(column.Modifier),
            ["attndims"] = static column => Number(column.Type.IsArray ? Math.Max(column.Column?.Dimensions ?? 1, 1) : 0),
            ["attbyval"] = static column => Flag(BaseType.Of(column.Type).IsByValue),
            ["attalign"] = static column => Letter(BaseType.Of(column.Type).Alignment),
            ["attstorage"] = static column => Letter(column.Column?.Settings.Storage?[0] ?? BaseType.Of(column.Type).Storage),
            ["attcompression"] = static column => Text(column.Column?.Settings.Compression ?? ""),
            ["attoptions"] = static column =>
                column.Column?.Settings.Options is [_, ..] options ? Cell.Array(SqlTypes.Text, options.Select(Text)) : SqlValue.Null,
            ["attnotnull"] = static column => Flag(column.IsNotNull),
            ["atthasdef"] = static column => Flag(column.Expression is not null),
            ["atthasmissing"] = static column => Flag(column.Column?.Missing is not null && column.Relation.Index is null),
            ["attgenerated"] = static column => Text(column.Column?.Generated is null ? "" : column.Column.IsVirtual ? "v" : "s"),
            ["attislocal"] = static column => Flag(PartitionRelations.IsLocal(column)),
            ["attinhcount"] = static column => Number(PartitionRelations.CountParents(column)),
            ["attstattarget"] = static column => Number(column.IsDropped ? 0 : column.Column?.Settings.StatisticsTarget
                ?? column.Relation.Index?.StatisticsTargets.Skip(column.Number - 1).FirstOrDefault(-1) ?? -1),
        }.With("attcollation", static (column, context) => Number(CollationRelations.CollationOf(column.Type, context.Server!.Catalog)))
            .With("attidentity", static (column, context) => Text((column is { Relation.Table: { } table, Column: { } own }
                ? context.Server!.Catalog.WithIdentity(table, own) : column.Column)?.Identity switch
            {
                IdentityKind.Always => "a",
                IdentityKind.ByDefault => "d",
                _ => "",
            }))
            .With("attacl", static (column, context) =>
            AccessList.ToValue(
                context.Server!.Catalog.Security.GrantsOn(column.Relation.Oid, column.Id), context.Server!.Catalog.Security)),
        ["pg_attrdef"] = new SystemRows<ColumnEntry>(static server => server.Objects.ColumnsWithExpression)
        {
            IsCached = true,
            ["oid"] = static column => Number(column.ExpressionOid),
            ["adrelid"] = static column => Number(column.Relation.Oid),
            ["adnum"] = static column => Number(column.Number),
            ["adbin"] = static column => Text(column.Expression),
        },
        ["pg_index"] = new SystemRows<RelationEntry>(
            static server => server.Objects.Relations.Where(static relation => relation.Index is not null))
        {
            IsCached = true,
            ["indexrelid"] = static index => Number(index.Oid),
            ["indrelid"] = static index => Number(index.Owner!.Oid),
            ["indnatts"] = static index => Number(index.Columns.Count),
            ["indnkeyatts"] = static index => Number(index.Index!.Columns.Count),
            ["indisunique"] = static index => Flag(index.Index!.IsUnique || index.Index.IsDeferrable),
            ["indnullsnotdistinct"] = static index => Flag(index.Index!.IsNullsNotDistinct),
            ["indpred"] = static index => Text(index.Index!.Condition),
            ["indexprs"] = static index => Text(
                string.Join(", ", index.Index!.ShownExpressionsIn(index.Table!)) is [_, ..] list
                    ? $"{DefinitionText.List}({list})" : null),
            ["indisprimary"] = static index => Flag(index.Index!.IsDeclaredPrimary),
            ["indimmediate"] = static index => Flag(index.Index!.Timing == ConstraintTiming.Immediate),
            ["indisexclusion"] = static index => Flag(index.Index!.IsExclusion),
            ["indisvalid"] = static index => Flag(index.Table!.IsPartitioned
                ? !index.Index!.Marks.HasFlag(IndexMarks.Incomplete)
                : index.Index!.IsSuspended || !index.Table.Storage.IsOutdated(index.Index)),     // pg_dump leaves an invalid index out
            ["indisclustered"] = static index => Flag(index.Index!.Marks.HasFlag(IndexMarks.Clustered)),
            ["indisreplident"] = static index => Flag(index.Index!.Marks.HasFlag(IndexMarks.ReplicaIdentity)),
            ["indisready"] = static index => Flag(!index.Index!.Marks.HasFlag(IndexMarks.NotReady)),
            ["indislive"] = static _ => Flag(true),
            ["indkey"] = static index => Vector(SqlTypes.Int2,
                index.Index!.ShownColumnsIn(index.Table!).Select(id => Number(index.Owner!.FindColumn(id)?.Number ?? 0))),
            ["indclass"] = static index => Vector(SqlTypes.Oid, OperatorClassRelations.OidsOf(index).Select(static oid => Number(oid))),
            ["indoption"] = static index => Vector(SqlTypes.Int2,
                index.Index!.Columns.Select(static part => Number((part.IsDescending ? 1 : 0) + (part.IsNullsFirst ? 2 : 0)))),
        }.With("indcollation", static (index, context) => Vector(SqlTypes.Oid,
            index.Index!.Columns.Select((_, i) => Number(CollationRelations.CollationOf(index, i, context.Server!.Catalog))))),
        ["pg_constraint"] = new SystemRows<ConstraintEntry>(static server => server.Objects.Constraints)
        {
            IsCached = true,
            ["oid"] = static constraint => Number(constraint.Oid),
            ["conname"] = static constraint => Text(constraint.Name),
            ["connamespace"] = static constraint => Number(constraint.Relation.Schema.Oid),
            ["contype"] = static constraint => Letter(constraint.Kind),
            ["condeferrable"] = static constraint => Flag(constraint.Timing != ConstraintTiming.Immediate),
            ["condeferred"] = static constraint => Flag(constraint.Timing == ConstraintTiming.Deferred),
            ["convalidated"] = static constraint => Flag(constraint.ForeignKey?.IsValidated ?? constraint.Check?.IsValidated ?? true),
            ["conrelid"] = static constraint => Number(constraint.Relation.Oid),
            ["conindid"] = static constraint => Number(constraint.Index?.Oid ?? 0),
            ["confrelid"] = static constraint => Number(constraint.Referenced?.Oid ?? 0),
            ["confupdtype"] = static constraint => Letter(LetterOf(constraint.ForeignKey?.OnUpdate)),
            ["confdeltype"] = static constraint => Letter(LetterOf(constraint.ForeignKey?.OnDelete)),
            ["confmatchtype"] = static constraint => Letter(constraint.ForeignKey is { } key ? key.IsMatchFull ? 'f' : 's' : ' '),
            ["confkey"] = static constraint => constraint.ForeignKey is null ? SqlValue.Null
                : Cell.Array(SqlTypes.Int2, constraint.ReferencedColumns.Select(static number => Number(number))),
            ["conislocal"] = static constraint => Flag(constraint.Relation.Table is { Inherits: not [] }
                ? constraint.Check?.IsInherited != true : !PartitionRelations.IsInherited(constraint)),
            ["coninhcount"] = static constraint => Number(PartitionRelations.CountParents(constraint)),
            ["conparentid"] = static constraint => Number(PartitionRelations.ParentOf(constraint)),
            ["connoinherit"] = static constraint => Flag(constraint.Check?.IsNoInherit
                ?? (!PartitionRelations.IsInherited(constraint) && constraint is not { Kind: 'f', Relation.Table.IsPartitioned: true })),
            ["conkey"] = static constraint => constraint.Columns.Concat(constraint.ChecksWholeRow ? [0] : []).ToArray() is [_, ..] numbers
                ? Cell.Array(SqlTypes.Int2, numbers.Select(static number => Number(number))) : SqlValue.Null,
            ["confdelsetcols"] = static constraint => constraint.ForeignKey is { OnDeleteColumns: [_, ..] ids }
                ? Cell.Array(SqlTypes.Int2, ids.Select(id => Number(constraint.Relation.FindColumn(id)!.Number))) : SqlValue.Null,
            ["conexclop"] = BuiltInOperator.OidsOf,
            ["conbin"] = static constraint => Text(constraint.Check?.Condition),
        },
        ["pg_sequence"] = new SystemRows<RelationEntry>(static server => server.Objects.Sequences)
        {
            IsCached = true,
            ["seqrelid"] = static entry => Number(entry.Oid),
            ["seqtypid"] = static entry => Number(entry.Sequence!.Type.Oid),
            ["seqstart"] = static entry => Number(entry.Sequence!.Start),
            ["seqincrement"] = static entry => Number(entry.Sequence!.Increment),
            ["seqmax"] = static entry => Number(entry.Sequence!.Max),
            ["seqmin"] = static entry => Number(entry.Sequence!.Min),
            ["seqcache"] = static entry => Number(entry.Sequence!.Cache),
            ["seqcycle"] = static entry => Flag(entry.Sequence!.IsCycle),
        },
    };

    private static char LetterOf(ReferentialAction? action) => action switch
    {
        ReferentialAction.NoAction => 'a',
        ReferentialAction.Restrict => 'r',
        ReferentialAction.Cascade => 'c',
        ReferentialAction.SetNull => 'n',
        ReferentialAction.SetDefault => 'd',
        _ => ' ',
    };

    private static SqlValue Access(IReadOnlyList<string>? items) =>
        items is null ? SqlValue.Null : Cell.Array(SqlTypes.AclItem, items.Select(Text));

    /// <summary>The oid of <c>pg_class</c> itself.</summary>
    public const uint ClassOid = 1_259;
}
