using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog;

/// <summary>The columns of system relations whose value tells which catalog objects a row can come from.</summary>
internal static class SystemKeys
{
    private static readonly Dictionary<(string Relation, string Column), Finder> s_finders = Collect(
        (ByOid, "pg_class.oid pg_attribute.attrelid pg_attrdef.adrelid pg_index.indexrelid pg_index.indrelid pg_constraint.oid "
            + "pg_constraint.conrelid pg_constraint.contypid pg_sequence.seqrelid pg_description.objoid pg_type.oid pg_type.typrelid "
            + "pg_enum.enumtypid pg_rewrite.ev_class"),
        (ByName, "pg_class.relname pg_type.typname pg_constraint.conname pg_tables.tablename pg_indexes.tablename pg_indexes.indexname "
            + "pg_views.viewname pg_matviews.matviewname pg_sequences.sequencename tables.table_name columns.table_name views.table_name "
            + "sequences.sequence_name table_constraints.table_name key_column_usage.table_name key_column_usage.constraint_name "
            + "referential_constraints.constraint_name constraint_column_usage.constraint_name table_privileges.table_name"),
        (ByReferenced, "pg_constraint.confrelid pg_depend.refobjid"));

    private delegate IEnumerable<uint>? Finder(SqlValue value, CatalogImage catalog);

    public static bool Has(SystemRelation relation, int column) => s_finders.ContainsKey((relation.Name, relation.Columns[column].Name));

    /// <returns>The oids of at least those objects that have rows with the value, or null if any object may have.</returns>
    public static IEnumerable<uint>? FindObjects(SystemRelation relation, int column, SqlValue value, CatalogImage catalog) =>
        s_finders.GetValueOrDefault((relation.Name, relation.Columns[column].Name))?.Invoke(value, catalog);

    // Zero stands for "none" in many rows.
    private static IEnumerable<uint>? ByOid(SqlValue value, CatalogImage catalog) => (uint)value.Integer is not 0 and uint oid
        ? [CatalogTypes.SourceOf(oid), .. catalog.Links.WithPart(oid).Select(Oids.Of)] : null;

    // The name of an array type is that of its element after an underscore.
    private static IEnumerable<uint> ByName(SqlValue value, CatalogImage catalog) =>
    [
        .. catalog.Links.Named(value.Text).Concat(value.Text is ['_', .. var element] ? catalog.Links.Named(element) : []).Select(Oids.Of),
        .. ((string[])[SystemRelation.PgCatalog, SystemRelation.InformationSchema])
            .Select(schema => SystemRelation.TryGet(schema, value.Text, out SystemRelation? system) ? system.Oid : 0),
    ];

    private static IEnumerable<uint>? ByReferenced(SqlValue value, CatalogImage catalog) =>
        catalog.FindTable(Oids.IdOf((uint)value.Integer)) is { } table
            ? TextUsers.Of(catalog, table.Id, table.Name).Concat(catalog.Links.ChildrenOf(table.Id)).Append(table.Id).Select(Oids.Of)
            : null;

    private static Dictionary<(string, string), Finder> Collect(params (Finder Find, string Columns)[] groups) => groups
        .SelectMany(static group => group.Columns.Split(' '), static (group, column) => (Parts: column.Split('.'), group.Find))
        .ToDictionary(static each => (each.Parts[0], each.Parts[1]), static each => each.Find);
}
