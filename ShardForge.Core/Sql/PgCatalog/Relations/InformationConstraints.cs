using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The <c>information_schema</c> views about constraints. There, NOT NULL counts as a named constraint.</summary>
internal static class InformationConstraints
{
    /// <summary>
    /// A constraint, or one of its columns at the 1-based <paramref name="Position"/>. If <paramref name="Rule"/> is null, it is the NOT
    /// NULL constraint of <paramref name="Column"/>.
    /// </summary>
    private sealed record Part(RelationEntry Table, ConstraintEntry? Rule, ColumnEntry? Column, int Position = 0) : IRelationPart
    {
        public RelationEntry Relation => Table;

        public string Name => Rule?.Name ?? $"{Table.Schema.Oid}_{Table.Oid}_{Column!.Number}_not_null";
    }

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["information_schema.table_constraints"] = new SystemRows<Part>(static server => Whole(server).Concat(NotNull(server)))
        {
            IsCached = true,
            ["constraint_schema"] = static part => Text(part.Table.Schema.Name),
            ["constraint_name"] = static part => Text(part.Name),
            ["table_schema"] = static part => Text(part.Table.Schema.Name),
            ["table_name"] = static part => Text(part.Table.Name),
            ["constraint_type"] = static part => Text(part.Rule?.Kind switch
            {
                'p' => "PRIMARY KEY",
                'u' => "UNIQUE",
                'f' => "FOREIGN KEY",
                _ => "CHECK",
            }),
            ["is_deferrable"] = static part => Word(part.Rule is { Timing: not ConstraintTiming.Immediate }),
            ["initially_deferred"] = static part => Word(part.Rule is { Timing: ConstraintTiming.Deferred }),
            ["enforced"] = static _ => Word(true),
            ["nulls_distinct"] = static part =>
                part.Rule is { Kind: 'u', Index.Index: { } index } ? Word(!index.IsNullsNotDistinct) : SqlValue.Null,
        }.InDatabase("constraint_catalog", "table_catalog"),
        ["information_schema.referential_constraints"] = new SystemRows<ConstraintEntry>(
            static server => server.Objects.Constraints.Where(static rule => rule.ForeignKey is not null))
        {
            IsCached = true,
            ["constraint_schema"] = static rule => Text(rule.Relation.Schema.Name),
            ["constraint_name"] = static rule => Text(rule.Name),
            ["unique_constraint_schema"] = static rule => Text(rule.Referenced!.Schema.Name),
            ["unique_constraint_name"] = static rule => Text(rule.Index?.Name),
            ["match_option"] = static rule => Text(rule.ForeignKey!.IsMatchFull ? "FULL" : "NONE"),
            ["update_rule"] = static rule => Text(DefinitionText.NameOf(rule.ForeignKey!.OnUpdate)),
            ["delete_rule"] = static rule => Text(DefinitionText.NameOf(rule.ForeignKey!.OnDelete)),
        }.InDatabase("constraint_catalog", "unique_constraint_catalog"),
        ["information_schema.check_constraints"] = new SystemRows<Part>(
            static server => Whole(server).Where(static part => part.Rule!.Check is not null).Concat(NotNull(server)))
        {
            IsCached = true,
            ["constraint_schema"] = static part => Text(part.Table.Schema.Name),
            ["constraint_name"] = static part => Text(part.Name),
        }.InDatabase("constraint_catalog").With("check_clause", static (part, context) => Text(part.Rule is { } rule
            ? DefinitionText.OfConstraint(rule, isPretty: false, context)["CHECK ".Length..]
            : $"{part.Column!.Name} IS NOT NULL")),
        ["information_schema.key_column_usage"] = new SystemRows<Part>(Columns)
        {
            IsCached = true,
            ["constraint_schema"] = static part => Text(part.Table.Schema.Name),
            ["constraint_name"] = static part => Text(part.Name),
            ["table_schema"] = static part => Text(part.Table.Schema.Name),
            ["table_name"] = static part => Text(part.Table.Name),
            ["column_name"] = static part => Text(part.Column!.Name),
            ["ordinal_position"] = static part => Number(part.Position),
            ["position_in_unique_constraint"] = static part => part.Rule is { Referenced: not null } rule
                ? Number(PlaceIn(rule.Index!, rule.ReferencedColumns[part.Position - 1])) : SqlValue.Null,
        }.InDatabase("constraint_catalog", "table_catalog"),
        ["information_schema.constraint_column_usage"] = new SystemRows<Part>(UsedColumns)
        {
            IsCached = true,
            ["table_schema"] = static part => Text(part.Table.Schema.Name),
            ["table_name"] = static part => Text(part.Table.Name),
            ["column_name"] = static part => Text(part.Column!.Name),
            ["constraint_schema"] = static part => Text(part.Rule!.Relation.Schema.Name),
            ["constraint_name"] = static part => Text(part.Name),
        }.InDatabase("table_catalog", "constraint_catalog"),
        ["information_schema.constraint_table_usage"] = new SystemRows<Part>(
            static server => Whole(server).Where(static part => part.Rule!.Kind != 'c')
                .Select(static part => part with { Table = part.Rule!.Referenced ?? part.Table }))
        {
            IsCached = true,
            ["table_schema"] = static part => Text(part.Table.Schema.Name),
            ["table_name"] = static part => Text(part.Table.Name),
            ["constraint_schema"] = static part => Text(part.Rule!.Relation.Schema.Name),
            ["constraint_name"] = static part => Text(part.Name),
        }.InDatabase("table_catalog", "constraint_catalog"),
    };

    /// <summary>Returns the columns that each constraint uses. For a foreign key, these are the referenced columns.</summary>
    private static IEnumerable<Part> UsedColumns(ServerView server) => server.Objects.Constraints
        .Where(static rule => rule.Kind != 'x').SelectMany(static rule =>
            (rule.Referenced is null ? rule.Columns : rule.ReferencedColumns).Select(number =>
            new Part(rule.Referenced ?? rule.Relation, rule, (rule.Referenced ?? rule.Relation).GetColumn(number))));

    private static int PlaceIn(RelationEntry index, int number)
    {
        int id = index.Owner!.GetColumn(number).Column!.Id;
        return 1 + index.Index!.Columns.TakeWhile(part => part.ColumnId != id).Count();
    }

    private static IEnumerable<Part> Whole(ServerView server) =>
        server.Objects.Constraints.Where(static rule => rule.Kind != 'x')
            .Select(static rule => new Part(rule.Relation, rule, Column: null));

    private static IEnumerable<Part> NotNull(ServerView server) => server.Objects.Relations.Where(static relation => relation.Kind == 'r')
        .SelectMany(static table =>
            table.Columns.Where(static column => column.IsNotNull).Select(column => new Part(table, Rule: null, column)));

    private static IEnumerable<Part> Columns(ServerView server) => server.Objects.Constraints
        .Where(static rule => rule.Kind is not ('c' or 'x')).SelectMany(static rule =>
            rule.Columns.Select((number, i) => new Part(rule.Relation, rule, rule.Relation.GetColumn(number), i + 1)));
}
