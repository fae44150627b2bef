using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Objects;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Session.Temporary;
using ShardForge.Sql.SystemCatalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Security;

/// <summary>Refuses what the user may not do. Plans are kept for each role and catalog apart, so rights are checked once for a
/// plan.</summary>
/// <remarks>All methods throw 42501. Statements that change definitions: <see cref="DefinitionRights"/>.</remarks>
internal static class Authorization
{
    private static readonly Privileges[] s_ofRows = [Privileges.Select, Privileges.Insert, Privileges.Update, Privileges.Delete];

    /// <returns>Null: everything is allowed.</returns>
    private static Role? UserOf(EvaluationContext evaluation) =>
        evaluation is { ChecksNothing: false, Server.User: { IsSuperuser: false } user } ? user : null;

    /// <summary>What a view reads is checked against its owner, also when a superuser reads the view.</summary>
    private static Role? ReaderOf(PlanContext plan) => plan.Evaluation.OnlyDescribes ? null
        : plan.View is not { } view || view.Has("security_invoker") ? UserOf(plan.Evaluation)
        : !plan.Evaluation.ChecksNothing && plan.Catalog.Security.GetOwner(CatalogObjects.OidOf(view.Id)) is { IsSuperuser: false } owner
            ? owner : null;

    /// <summary>Preparing a statement takes only USAGE on its schemas. The other privileges count when it is executed.</summary>
    /// <remarks>The first attempt checks them all, because its plan is then good for the execution too.</remarks>
    public static StatementPlan PlanToDescribe(EvaluationContext evaluation, Func<EvaluationContext, StatementPlan> plan)
    {
        try
        {
            return plan(evaluation);
        }
        catch (SqlException error) when (error.SqlState == RuntimeState.InsufficientPrivilege)
        {
            return plan(evaluation with { OnlyDescribes = true });
        }
    }

    /// <summary>A right on one column is enough to get here. Each column that the statement reads or writes is then checked by
    /// itself.</summary>
    public static void Check(PlanContext plan, UsedRelation used, Privileges wanted)
    {
        CheckNotForeign(plan.Evaluation, used.Schema);
        if (plan.View is null)
            CheckSchema(plan.Evaluation, used.Schema, Privileges.Usage);
        if (ReaderOf(plan) is not { } user)
            return;
        NamedObject relation = NamedObject.Of(plan.Catalog.Objects.GetRelation(used.Id));
        SecurityImage security = plan.Catalog.Security;

        // A change needs SELECT only for the columns that it reads.
        if (wanted != Privileges.Select)
            wanted &= ~Privileges.Select;
        if (s_ofRows.Any(one => wanted.HasFlag(one) && !security.MayAnyColumn(user, relation, one)))
            throw Denied(relation);
        foreach ((int id, ScopeColumn column) in used.Columns)
            column.Denial = security.May(user, relation, Privileges.Select, id) ? null : $"permission denied for {relation}";
    }

    /// <summary>Of a column that a statement gives a value, or that ON CONFLICT compares.</summary>
    public static void CheckColumn(PlanContext plan, long relation, int column, Privileges wanted)
    {
        if (ReaderOf(plan) is { } user && NamedObject.Of(plan.Catalog.Objects.GetRelation(relation)) is var item
            && !plan.Catalog.Security.May(user, item, wanted, column))
            throw Denied(item);
    }

    /// <summary>Of a system relation, and of a table whose rows are locked.</summary>
    public static void Check(PlanContext plan, uint oid, Privileges wanted)
    {
        if (ReaderOf(plan) is { } user && plan.Catalog.Objects.TryGetRelation(oid, out RelationEntry? relation)
            && !plan.Catalog.Security.MayAnyColumn(user, NamedObject.Of(relation), wanted))
            throw Denied(NamedObject.Of(relation));
    }

    /// <summary>A function is checked against the user even in a view. Its schema counts only where the user names it.</summary>
    public static void Check(PlanContext plan, Routine routine, bool isStored)
    {
        if (!isStored && plan.View is null)
            CheckSchema(plan.Evaluation, routine.Schema, Privileges.Usage);
        Check(plan.Evaluation, NamedObject.Of(routine), Privileges.Execute);
    }

    /// <summary>Any one of the privileges will do.</summary>
    public static void Check(EvaluationContext evaluation, NamedObject item, Privileges anyOf)
    {
        if (!May(evaluation, item, anyOf) && !(evaluation.OnlyDescribes && item.Kind != ObjectKind.Schema))
            throw Denied(item);
    }

    public static bool May(EvaluationContext evaluation, NamedObject item, Privileges anyOf) =>
        UserOf(evaluation) is not { } user || evaluation.Server!.Catalog.Security.May(user, item, anyOf);

    /// <summary>Of a table or sequence by its id.</summary>
    public static void Check(EvaluationContext evaluation, long relation, Privileges anyOf)
    {
        if (UserOf(evaluation) is not null
            && evaluation.Server!.Objects.TryGetRelation(CatalogObjects.OidOf(relation), out RelationEntry? found))
            Check(evaluation, NamedObject.Of(found), anyOf);
    }

    public static void CheckDatabase(EvaluationContext evaluation, Privileges wanted) =>
        Check(evaluation, NamedObject.Database(evaluation.DatabaseName), wanted);

    public static void CheckSchema(EvaluationContext evaluation, string schema, Privileges wanted)
    {
        CheckNotForeign(evaluation, schema);
        if (schema != evaluation.TemporarySchema && UserOf(evaluation) is not null
            && evaluation.Server!.Objects.FindSchema(schema) is { } found)
            Check(evaluation, NamedObject.Of(found), wanted);
    }

    private static void CheckNotForeign(EvaluationContext evaluation, string schema)
    {
        if (TemporarySchemas.IsOne(schema) && schema != evaluation.TemporarySchema
            && evaluation is { ChecksNothing: false, Server: not null })
            throw new SqlException(SqlState.FeatureNotSupported, "cannot access temporary tables of other sessions");
    }

    /// <summary>The owner of a schema may drop whatever is in it.</summary>
    public static void CheckOwner(EvaluationContext evaluation, NamedObject item, bool isDrop = false)
    {
        CheckSchema(evaluation, item.Schema ?? "", Privileges.Usage);
        if (UserOf(evaluation) is not { } user)
            return;
        CatalogImage catalog = evaluation.Server!.Catalog;
        if (item.Kind == ObjectKind.Role && user.Has(RoleAttributes.CreateRole)
            && catalog.Security.Get(item.Oid) is { IsSuperuser: false } role && catalog.Security.IsAdminOf(user, role))
            return;
        if (!catalog.Security.Owns(user, item.Relation?.Owner?.Oid ?? item.Oid)
            && !(isDrop && item.Schema is { } schema && catalog.Security.Owns(user, catalog.Objects.FindSchema(schema)!.Oid)))
            throw SecurityRunner.Denied($"must be owner of {item}");
    }

    /// <summary>Only a role that the user could act as can be given something to own.</summary>
    public static void CheckCanSetRole(ServerView server, Role role)
    {
        if (!server.Catalog.Security.CanSetRole(server.User, role))
            throw SecurityRunner.Denied($"must be able to SET ROLE \"{role.Name}\"");
    }

    public static void CheckPrivilegesOf(ServerView server, Role role, string action)
    {
        if (!server.Catalog.Security.HasPrivilegesOf(server.User, role.Oid))
            throw SecurityRunner.Denied($"permission denied to {action}", $"This takes the privileges of role \"{role.Name}\".");
    }

    /// <summary>Whoever computes entries of the indexes needs EXECUTE on the functions in their expressions and predicates.</summary>
    /// <returns>The error, or null if the user may.</returns>
    public static SqlException? FindIndexDenial(EvaluationContext evaluation, Table table, IEnumerable<TableIndex> indexes) =>
        UserOf(evaluation) is null || evaluation.OnlyDescribes ? null
        : indexes.Select(table.Storage.LayoutOf).SelectMany(static layout => layout.Expressions.Append(layout.Condition))
            .SelectMany(static expression => expression?.Routines ?? []).Select(NamedObject.Of)
            .Where(routine => !May(evaluation, routine, Privileges.Execute)).Select(Denied).FirstOrDefault();

    /// <summary>A foreign key looks for rows as the owner of their table, who must be able to read and lock them.</summary>
    /// <returns>What the owner lacks a privilege on, or null.</returns>
    public static NamedObject? FindKeyDenial(CatalogImage catalog, Table table, IEnumerable<int> columns)
    {
        SecurityImage security = catalog.Security;
        if (security.GetOwner(CatalogObjects.OidOf(table.Id)) is not { IsSuperuser: false } owner)
            return null;
        NamedObject relation = NamedObject.Of(catalog.Objects.GetRelation(table.Id));
        NamedObject schema = NamedObject.Of(relation.Relation!.Schema);
        if (!TemporarySchemas.IsOne(table.Schema) && !security.May(owner, schema, Privileges.Usage))
            return schema;
        return columns.All(column => security.May(owner, relation, Privileges.Select, column))
            && security.MayAnyColumn(owner, relation, Privileges.Update) ? null : relation;
    }

    /// <summary>A stored expression is bound later without a look at its schemas, so they are checked when it is written.</summary>
    public static void CheckSchemasIn(EvaluationContext evaluation, string expression)
    {
        List<Token> tokens = UserOf(evaluation) is null ? [] : Lexer.Read(expression, null, out _);
        for (int at = 0; at + 3 < tokens.Count; at++)
        {
            if (tokens[at + 1].Is(".") && (tokens[at + 3].Is("(") || (at > 0 && tokens[at - 1].Is("::"))))
                CheckSchema(evaluation, tokens[at].Text, Privileges.Usage);
        }
    }

    /// <summary>The detail of a violated constraint shows values of a row. It is left out unless the user may read those columns.</summary>
    public static SqlException Redact(SqlException error, EvaluationContext evaluation)
    {
        if (error is not { SqlState: ['2', '3', ..], Detail: not null, SchemaName: { } schema, TableName: { } name }
            || UserOf(evaluation) is not { } user
            || !evaluation.Server!.Objects.TryGetRelation(schema, name, out RelationEntry? table))
            return error;
        ConstraintEntry? key = evaluation.Server.Objects.Constraints.FirstOrDefault(each =>
            each.Kind != 'c' && each.Relation.Oid == table.Oid && each.Name == error.ConstraintName);
        IEnumerable<ColumnEntry> shown = key is null ? table.Columns
            : key.Referenced is { } parent && error.Message.StartsWith("update or delete", StringComparison.Ordinal)
                ? parent.Columns.Where(column => key.ReferencedColumns.Contains(column.Number))
            : table.Columns.Where(column => key.Columns.Contains(column.Number));
        return shown.All(column => evaluation.Server.Catalog.Security.May(user, NamedObject.Of(column.Relation), Privileges.Select,
            column.Id)) ? error : error.WithoutDetail();
    }

    public static SqlException Denied(NamedObject item) => SecurityRunner.Denied($"permission denied for {item}");
}
