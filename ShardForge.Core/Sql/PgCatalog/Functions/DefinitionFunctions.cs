using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>The functions that reconstruct definitions as SQL text, such as <c>pg_get_expr</c> and <c>pg_get_indexdef</c>.</summary>
internal static class DefinitionFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        Add(catalog, "pg_get_expr(pg_node_tree, oid, bool?) text", GetExpression);
        Add(catalog, "pg_get_constraintdef(oid, bool?) text", static (arguments, server, context) =>
            server.Objects.FindConstraint(OidOf(arguments[0])) is { } constraint
                ? Text(DefinitionText.OfConstraint(constraint, FlagOf(arguments, 1), context))
                : Text(UserTypeRelations.DescribeCheck(OidOf(arguments[0]), FlagOf(arguments, 1), context)));
        Add(catalog, "pg_get_indexdef(oid) text", static (arguments, server, context) => GetIndex(arguments, server, context));
        Add(catalog, "pg_get_indexdef(oid, int4, bool) text", static (arguments, server, context) => GetIndex(arguments, server, context));
        Add(catalog, "pg_get_serial_sequence(text, text) text", static (arguments, server, context) =>
            GetSequence(arguments, server, context));
        foreach (string option in (string[])["", ", bool", ", int4"])
        {
            Add(catalog, $"pg_get_viewdef(oid{option}) text", (arguments, server, context) =>
                Text(server.Objects.TryGetRelation(OidOf(arguments[0]), out RelationEntry? view)
                    ? TextOf(view, option == ", int4" || FlagOf(arguments, 1), context) : null));
        }

        foreach (string option in (string[])["", ", bool"])
        {
            Add(catalog, $"pg_get_viewdef(text{option}) text", static (arguments, server, context) =>
                Text(TextOf(NameFunctions.GetRelation(arguments[0].Text, server, context), FlagOf(arguments, 1), context)));
        }

        RoutineText.AddTo(catalog);
        Add(catalog, "acldefault(char, oid) aclitem[]", static (arguments, server, _) =>
        {
            // Object kinds that cannot be created here have an empty ACL.
            ObjectKind? kind = arguments[0].Text switch
            {
                "r" => ObjectKind.Table,
                "s" => ObjectKind.Sequence,
                "d" => ObjectKind.Database,
                "f" => ObjectKind.Function,
                "n" => ObjectKind.Schema,
                "T" or "l" => ObjectKind.Type,
                _ => null,
            };
            List<PrivilegeGrant> grants =
                kind is null ? [] : AccessList.DefaultOf(new NamedObject(kind.Value, 0, null, ""), OidOf(arguments[1]));
            return Cell.Array(SqlTypes.AclItem, AccessList.Write(grants, server.Catalog.Security)!.Select(Text));
        });
        AddProperties(catalog);
    }

    private static string? TextOf(RelationEntry relation, bool isPretty, EvaluationContext context) =>
        relation.View is { } view ? ViewText.Of(view, isPretty, context) : null;

    /// <summary>Implements <c>pg_get_indexdef</c>. With a column number, it returns only that column.</summary>
    private static SqlValue GetIndex(SqlValue[] arguments, ServerView server, EvaluationContext context)
    {
        if (!server.Objects.TryGetRelation(OidOf(arguments[0]), out RelationEntry? index) || index.Index is null)
            return SqlValue.Null;
        long column = arguments.Length > 1 ? arguments[1].Integer : 0;
        bool isPretty = FlagOf(arguments, 2);
        if (column > 0 && column <= index.Index.Columns.Count)
            return Text(IndexText.OfColumn(index.Table!, index.Index.Columns[(int)column - 1], isPretty, context));
        if (column > 0)
            return Text(column <= index.Columns.Count ? Identifiers.Quote(index.Columns[(int)column - 1].Name) : "");
        return Text(IndexText.Of(index, isPretty && server.Objects.IsVisible(index.Owner!, context), isPretty, context));
    }

    private static SqlValue GetSequence(SqlValue[] arguments, ServerView server, EvaluationContext context)
    {
        RelationEntry table = NameFunctions.GetRelation(arguments[0].Text, server, context);
        ColumnEntry column = table.Columns.FirstOrDefault(column => column.Name == arguments[1].Text)
            ?? throw new SqlException(SqlState.UndefinedColumn,
                $"column \"{arguments[1].Text}\" of relation \"{table.Name}\" does not exist");
        return Text(column.Sequence is null ? null : DefinitionText.NameOf(server.Catalog.Objects.GetRelation(
            server.Catalog.SequencesOf(table.Table!.Id).Where(each => each.OwnerColumn == column.Id).Min(static each => each.Id))));
    }

    private static void AddProperties(FunctionCatalog catalog)
    {
        catalog.Add("pg_indexam_has_property(oid, text) bool", static (arguments, _) => arguments[1].Text switch
        {
            "can_order" or "can_unique" or "can_multi_col" or "can_exclude" or "can_include" =>
                Flag(arguments[0].Integer == ObjectRelations.BtreeMethod),
            _ => SqlValue.Null,
        }, Volatility.Stable);
        catalog.Add("pg_index_has_property(regclass, text) bool", static (arguments, _) => arguments[1].Text switch
        {
            "clusterable" or "index_scan" or "backward_scan" => Flag(true),
            "bitmap_scan" => Flag(false),
            _ => SqlValue.Null,
        }, Volatility.Stable);
        Add(catalog, "pg_index_column_has_property(regclass, int4, text) bool", static (arguments, server, _) =>
        {
            if (!server.Objects.TryGetRelation(OidOf(arguments[0]), out RelationEntry? index) || index.Index is null
                || arguments[1].Integer < 1 || arguments[1].Integer > index.Index.Columns.Count)
                return SqlValue.Null;
            IndexColumn column = index.Index.Columns[(int)arguments[1].Integer - 1];
            return arguments[2].Text switch
            {
                "asc" or "desc" or "nulls_first" or "nulls_last" or "orderable" or "search_array"
                    when index.Index.MethodName != "btree" => Flag(false),
                "asc" => Flag(!column.IsDescending),
                "desc" => Flag(column.IsDescending),
                "nulls_first" => Flag(column.IsNullsFirst),
                "nulls_last" => Flag(!column.IsNullsFirst),
                "orderable" or "returnable" or "search_array" or "search_nulls" => Flag(true),
                "distance_orderable" => Flag(false),
                _ => SqlValue.Null,
            };
        });
        Add(catalog, "pg_column_is_updatable(regclass, int2, bool) bool", static (arguments, server, context) =>
            Flag(server.Objects.TryGetRelation(OidOf(arguments[0]), out RelationEntry? relation) && arguments[1].Integer > 0
                && new UpdatableRelations(context, arguments[2].Boolean).IsUpdatable(relation, (int)arguments[1].Integer - 1)));
        Add(catalog, "pg_relation_is_updatable(regclass, bool) int4", static (arguments, server, context) =>
            Number(server.Objects.TryGetRelation(OidOf(arguments[0]), out RelationEntry? relation)
                ? MaskOfChanges(relation, new UpdatableRelations(context, arguments[1].Boolean)) : 0));
        Add(catalog, "pg_relation_is_publishable(regclass) bool", static (arguments, server, _) => Flag(IsOfUser(arguments[0], server)));
    }

    private static SqlValue GetExpression(SqlValue[] arguments, ServerView server, EvaluationContext context)
    {
        // The expression comes from a system relation, so it has the names of the transaction's snapshot, as pg_dump needs them.
        if ((server.Catalog.Snapshot ?? server.SessionAs<IPgCatalogSession>().Transaction.Store?.SnapshotCatalog.Outdated) is { } snapshot)
            context = context with { Host = server = server.With(snapshot) };
        return PartitionRelations.TryPrintBound(arguments[0].Text, server, context) is { } bound ? Text(bound)
            : OidOf(arguments[1]) == 0 && UserTypeRelations.TryPrintCheck(arguments[0].Text, FlagOf(arguments, 2), context) is { } check
                ? Text(check)
            : server.Objects.TryGetRelation(OidOf(arguments[1]), out RelationEntry? relation) || OidOf(arguments[1]) == 0
                ? Text(DefinitionText.OfExpression(arguments[0].Text, relation, FlagOf(arguments, 2), context)) : SqlValue.Null;
    }

    private static int MaskOfChanges(RelationEntry relation, UpdatableRelations updatable) =>
        (updatable.Accepts(relation, TriggerType.Update) ? 1 << 2 : 0) | (updatable.Accepts(relation, TriggerType.Insert) ? 1 << 3 : 0)
        | (updatable.Accepts(relation, TriggerType.Delete) ? 1 << 4 : 0);

    private static bool IsOfUser(SqlValue oid, ServerView server) =>
        server.Objects.TryGetRelation(OidOf(oid), out RelationEntry? relation) && relation is { Kind: 'r', Table: not null };
}
