using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The views of <c>information_schema</c> about tables, their columns, and sequences.</summary>
internal static class InformationTables
{
    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["information_schema.schemata"] = new SystemRows<SchemaEntry>(static server => server.Objects.Schemas)
        {
            IsCached = true,
            ["schema_name"] = static schema => Text(schema.Name),
        }.InDatabase("catalog_name").With("schema_owner",
            static (schema, context) => Text(context.Server!.Catalog.Security.Find(schema.Role)?.Name)),
        ["information_schema.tables"] = new SystemRows<RelationEntry>(static server => server.Objects.Relations.Where(HasRows))
        {
            IsCached = true,
            ["table_schema"] = static table => Text(table.Schema.Name),
            ["table_name"] = static table => Text(table.Name),
            ["table_type"] = static table =>
                Text(table.Kind == 'v' ? "VIEW" : SchemaNames.IsTemporary(table.Schema.Name) ? "LOCAL TEMPORARY" : "BASE TABLE"),
            ["is_typed"] = static _ => Word(false),
        }.InDatabase("table_catalog").With("is_insertable_into", IsInsertable),
        ["information_schema.columns"] =
            UserTypeRelations.WithTypeFacts(Columns(), TypeOf, static column => column.Type.ModifierOr(column.Modifier)),
        ["information_schema.element_types"] = new SystemRows<ColumnEntry>(
            static server => server.Objects.Relations.Where(HasRows).SelectMany(static table => table.Columns)
                .Where(static column => column.Type.IsArray))
        {
            IsCached = true,
            ["object_schema"] = static column => Text(column.Relation.Schema.Name),
            ["object_name"] = static column => Text(column.Relation.Name),
            ["object_type"] = static _ => Text("TABLE"),
            ["collection_type_identifier"] = static column => Text($"{column.Number}"),
            ["data_type"] = static column => TypeFacts.NameOf(column.Type.Element!),
            ["udt_schema"] = static column => Text(column.Type.Element!.Schema),
            ["udt_name"] = static column => Text(column.Type.Element!.Name),
            ["dtd_identifier"] = static column => Text($"a{column.Number}"),
        }.InDatabase("object_catalog", "udt_catalog"),
        ["information_schema.sequences"] = new SystemRows<RelationEntry>(static server => server.Objects.Sequences.Where(IsListed))
        {
            IsCached = true,
            ["sequence_schema"] = static entry => Text(entry.Schema.Name),
            ["sequence_name"] = static entry => Text(entry.Name),
            ["data_type"] = static entry => Text(entry.Sequence!.Type.DisplayName),
            ["numeric_precision"] = static entry => TypeFacts.PrecisionOf(entry.Sequence!.Type, TypeModifier.None),
            ["numeric_precision_radix"] = static _ => Number(2),
            ["numeric_scale"] = static _ => Number(0),
            ["start_value"] = static entry => Digits(entry.Sequence!.Start),
            ["minimum_value"] = static entry => Digits(entry.Sequence!.Min),
            ["maximum_value"] = static entry => Digits(entry.Sequence!.Max),
            ["increment"] = static entry => Digits(entry.Sequence!.Increment),
            ["cycle_option"] = static entry => Word(entry.Sequence!.IsCycle),
        }.InDatabase("sequence_catalog"),
        ["information_schema.views"] = new SystemRows<RelationEntry>(
            static server => server.Objects.Relations.Where(static relation => relation.Kind == 'v'))
        {
            IsCached = true,
            ["table_schema"] = static view => Text(view.Schema.Name),
            ["table_name"] = static view => Text(view.Name),
            ["check_option"] = static view => Text(view.View?.CheckOption?.ToUpperInvariant() ?? "NONE"),
        }.With("view_definition", ViewText.CellOf).With("is_trigger_updatable", RowRuleRelations.HasInsteadOf(TriggerType.Update))
            .With("is_trigger_deletable", RowRuleRelations.HasInsteadOf(TriggerType.Delete))
            .With("is_trigger_insertable_into", RowRuleRelations.HasInsteadOf(TriggerType.Insert))
            .InDatabase("table_catalog").With("is_updatable", IsUpdatable).With("is_insertable_into", IsInsertable),
    };

    public static bool HasRows(RelationEntry relation) => relation.Kind is 'r' or 'v';

    /// <summary>Whether a sequence is listed. An identity column's sequence is not, because it counts as part of the column.</summary>
    private static bool IsListed(RelationEntry sequence) => !sequence.IsIdentity;

    private static SystemRows<ColumnEntry> Columns() =>
        new SystemRows<ColumnEntry>(static server => server.Objects.Relations.Where(HasRows).SelectMany(static table => table.Columns))
        {
            IsCached = true,
            ["table_schema"] = static column => Text(column.Relation.Schema.Name),
            ["table_name"] = static column => Text(column.Relation.Name),
            ["column_name"] = static column => Text(column.Name),
            ["ordinal_position"] = static column => Number(column.Number),
            ["is_nullable"] = static column => Word(!column.IsNotNull && column.Type.Definition?.IsNotNull != true),
            ["domain_schema"] = static column => Text(column.Type.IsDomain ? column.Type.Schema : null),
            ["domain_name"] = static column => Text(column.Type.IsDomain ? column.Type.Name : null),
            ["udt_schema"] = static column => Text(TypeOf(column).Schema),
            ["udt_name"] = static column => Text(TypeOf(column).Name),
            ["dtd_identifier"] = static column => Text($"{column.Number}"),
            ["interval_type"] = static column => TypeFacts.IntervalFieldsOf(TypeOf(column), column.Type.ModifierOr(column.Modifier)),
            ["is_self_referencing"] = static _ => Word(false),
            ["is_identity"] = static column => Word(IdentityOf(column) is not null),
            ["identity_generation"] = static column => Text(column.Column?.Identity switch
            {
                IdentityKind.Always => "ALWAYS",
                IdentityKind.ByDefault => "BY DEFAULT",
                _ => null,
            }),
            ["identity_start"] = static column => Digits(IdentityOf(column)?.Start),
            ["identity_increment"] = static column => Digits(IdentityOf(column)?.Increment),
            ["identity_maximum"] = static column => Digits(IdentityOf(column)?.Max),
            ["identity_minimum"] = static column => Digits(IdentityOf(column)?.Min),
            ["identity_cycle"] = static column => Word(IdentityOf(column)?.IsCycle == true),
            ["is_generated"] = static column => Text(column.Column?.Generated is null ? "NEVER" : "ALWAYS"),
        }.InDatabase("table_catalog", "udt_catalog")
            .With("domain_catalog", static (column, context) => Text(column.Type.IsDomain ? context.DatabaseName : null))
            .With("is_updatable", static (column, context) =>
                Word(new UpdatableRelations(context).IsUpdatable(column.Relation, column.Number - 1)))
            .With("generation_expression", static (column, context) => Text(column.Generated is { } text
                ? DefinitionText.OfExpression(text, column.Relation, isPretty: false, context) : null))
            .With("column_default", static (column, context) =>
                Text(column.Default is null ? null
                    : DefinitionText.OfExpression(column.Default, column.Relation, isPretty: false, context)));

    private static Sequence? IdentityOf(ColumnEntry column) =>
        column.Column is { Identity: not IdentityKind.None } ? column.Sequence?.Sequence : null;

    private static SqlType TypeOf(ColumnEntry column) => column.Type.IsDomain ? column.Type.Parent! : column.Type;

    private static SqlValue IsInsertable(RelationEntry relation, EvaluationContext context) =>
        Word(new UpdatableRelations(context).Accepts(relation, TriggerType.Insert));

    private static SqlValue IsUpdatable(RelationEntry relation, EvaluationContext context) =>
        Word(new UpdatableRelations(context).IsUpdatable(relation));
}
