using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder;

/// <summary>Privilege checks. Plans are cached per role and dropped when privileges change, so the checks run once per plan.</summary>
/// <remarks>A failed check throws 42501. The checks for DDL are in <c>DdlPrivileges</c>.</remarks>
internal static class Authorization
{
    private static readonly Privileges[] s_ofRows = [Privileges.Select, Privileges.Insert, Privileges.Update, Privileges.Delete];

    /// <returns>The role to check, or null if no checks apply, as for a superuser.</returns>
    private static Role? UserOf(EvaluationContext evaluation) =>
        evaluation is { SkipsPrivilegeChecks: false, Server.User: { IsSuperuser: false } user } ? user : null;

    /// <summary>
    /// Returns the role to check for a relation access, or null. Inside a view that is the view's owner, even if a superuser queries it.
    /// </summary>
    public static Role? ReaderOf(BindContext plan) => plan.Evaluation.OnlyDescribes ? null
        : (plan.View is { IsCondition: true } ? plan.View.Around : plan.View) is not { } view
            || view.Has("security_invoker") ? UserOf(plan.Evaluation)
        : !plan.Evaluation.SkipsPrivilegeChecks && plan.Catalog.Security.GetOwner(Oids.Of(view.Id)) is { IsSuperuser: false } owner
            ? owner : null;

    /// <summary>Returns whether a table's row-level security policies apply to a role.</summary>
    public static bool HasRowSecurity(CatalogImage catalog, long table, Role role, bool isReferentialAction = false) =>
        catalog.FindRules(table) is { HasRowSecurity: true } rules && !role.Has(RoleAttributes.Superuser | RoleAttributes.BypassRowSecurity)
        && ((rules.ForcesRowSecurity && !isReferentialAction) || !catalog.Security.Owns(role, Oids.Of(table)));

    /// <summary>
    /// Plans a statement for PREPARE or Describe, which need only USAGE on its schemas. Other privileges are checked at execution.
    /// </summary>
    /// <remarks>The first attempt checks all privileges, so that its plan can be reused for the execution.</remarks>
    public static T PlanToDescribe<T>(EvaluationContext evaluation, Func<EvaluationContext, T> plan)
    {
        try
        {
            return plan(evaluation);
        }
        catch (SqlException error) when (error.SqlState == SqlState.InsufficientPrivilege)
        {
            return plan(evaluation with { OnlyDescribes = true });
        }
    }

    /// <summary>
    /// Checks access to a relation. A privilege on any column passes here, and each column that is used is then checked separately.
    /// </summary>
    public static void Check(BindContext plan, UsedRelation used, Privileges wanted)
    {
        CheckNotForeign(plan.Evaluation, used.Schema);
        if (plan.View is null)
            CheckSchema(plan.Evaluation, used.Schema, Privileges.Usage);
        if (ReaderOf(plan) is not { } user)
            return;
        NamedObject relation = NamedObject.Of(plan.Catalog.Objects.GetRelation(used.Id));
        SecurityImage security = plan.Catalog.Security;

        // DML needs SELECT only on the columns that it reads.
        if (wanted != Privileges.Select)
            wanted &= ~Privileges.Select;
        if (s_ofRows.Any(one => wanted.HasFlag(one) && !security.MayAnyColumn(user, relation, one)))
            DeferredDenial.Raise(plan.Denial, Denied(relation));
        foreach ((int id, ScopeColumn column) in used.Columns)
        {
            column.PermissionError = security.May(user, relation, Privileges.Select, id) ? null : $"permission denied for {relation}";
            column.Denial = plan.Denial;
        }
    }

    /// <summary>Checks a privilege on a column that a statement assigns, or that ON CONFLICT compares.</summary>
    public static void CheckColumn(BindContext plan, long relation, int column, Privileges wanted)
    {
        if (ReaderOf(plan) is { } user && NamedObject.Of(plan.Catalog.Objects.GetRelation(relation)) is var item
            && !plan.Catalog.Security.May(user, item, wanted, column))
            DeferredDenial.Raise(plan.Denial, Denied(item));
    }

    /// <summary>Checks a privilege on a system relation, or on a table whose rows are locked.</summary>
    public static void Check(BindContext plan, uint oid, Privileges wanted)
    {
        if (ReaderOf(plan) is { } user && plan.Catalog.Objects.TryGetRelation(oid, out RelationEntry? relation)
            && !plan.Catalog.Security.MayAnyColumn(user, NamedObject.Of(relation), wanted))
            DeferredDenial.Raise(plan.Denial, Denied(NamedObject.Of(relation)));
    }

    /// <summary>
    /// Checks EXECUTE, against the current user even inside a view. Schema USAGE is checked only if the user's own text names the routine.
    /// </summary>
    public static void Check(BindContext plan, Routine routine, bool isStored)
    {
        if (!isStored && plan is { View: null, Parameters.Variables: not { IsOfStoredBody: true } })
            CheckSchema(plan.Evaluation, routine.Schema, Privileges.Usage);
        Check(plan.Evaluation, NamedObject.Of(routine), Privileges.Execute);
    }

    /// <summary>
    /// Checks USAGE on the schema that qualifies a name in the user's own text, before the name is looked up. The search path has only
    /// schemas that the user may use, so an unqualified name needs no check.
    /// </summary>
    public static void CheckQualifier(BindContext plan, string? schema)
    {
        if (schema is not (null or SystemRelation.PgCatalog or SystemRelation.InformationSchema) && !SchemaNames.IsTemporary(schema)
            && plan is { View: null, Parameters.Variables: not { IsOfStoredBody: true } })
        {
            CheckSchema(plan.Evaluation, schema, Privileges.Usage);
        }
    }

    /// <summary>Checks that the user has at least one of the privileges.</summary>
    public static void Check(EvaluationContext evaluation, NamedObject item, Privileges anyOf)
    {
        if (!May(evaluation, item, anyOf) && !(evaluation.OnlyDescribes && item.Kind != ObjectKind.Schema))
            throw Denied(item);
    }

    public static bool May(EvaluationContext evaluation, NamedObject item, Privileges anyOf) =>
        UserOf(evaluation) is not { } user || evaluation.Server!.Catalog.Security.May(user, item, anyOf);

    /// <summary>Checks that the user has at least one of the privileges on the table or sequence with this id.</summary>
    public static void Check(EvaluationContext evaluation, long relation, Privileges anyOf)
    {
        if (UserOf(evaluation) is not null
            && evaluation.Server!.Objects.TryGetRelation(Oids.Of(relation), out RelationEntry? found))
            Check(evaluation, NamedObject.Of(found), anyOf);
    }

    /// <summary>Checks USAGE on the user-defined types that a DDL statement uses, including the element types of arrays.</summary>
    public static SqlType CheckType(EvaluationContext evaluation, SqlType type)
    {
        if ((type.Definition ?? type.Element?.Definition) is { } definition)
            Check(evaluation, NamedObject.Of(definition), Privileges.Usage);
        return type;
    }

    public static void CheckDatabase(EvaluationContext evaluation, Privileges wanted) =>
        Check(evaluation, NamedObject.Database(evaluation.Server?.Catalog.Database ?? default, evaluation.DatabaseName), wanted);

    public static void CheckSchema(EvaluationContext evaluation, string schema, Privileges wanted)
    {
        CheckNotForeign(evaluation, schema);
        if (schema != evaluation.TemporarySchema && UserOf(evaluation) is not null
            && evaluation.Server!.Objects.FindSchema(schema) is { } found)
            Check(evaluation, NamedObject.Of(found), wanted);
    }

    private static void CheckNotForeign(EvaluationContext evaluation, string schema)
    {
        if (SchemaNames.IsTemporary(schema) && schema != evaluation.TemporarySchema
            && evaluation is { SkipsPrivilegeChecks: false, Server: not null })
            throw new SqlException(SqlState.FeatureNotSupported, "cannot access temporary tables of other sessions");
    }

    /// <summary>Checks that the user owns the object. For a DROP, owning its schema is enough.</summary>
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
            throw AccessErrors.Denied($"must be owner of {item}");
    }

    /// <summary>Checks that the user can SET ROLE to a role, which is required to make that role an owner.</summary>
    public static void CheckCanSetRole(ServerView server, Role role)
    {
        if (!server.Catalog.Security.CanSetRole(server.User, role))
            throw AccessErrors.Denied($"must be able to SET ROLE \"{role.Name}\"");
    }

    public static void CheckPrivilegesOf(ServerView server, Role role, string action)
    {
        if (!server.Catalog.Security.HasPrivilegesOf(server.User, role.Oid))
            throw AccessErrors.Denied($"permission denied to {action}", $"This takes the privileges of role \"{role.Name}\".");
    }

    /// <summary>
    /// Checks EXECUTE on the functions in index expressions and predicates, which any role that computes index entries needs.
    /// </summary>
    /// <returns>The error, or null if the user has the privileges.</returns>
    public static SqlException? FindIndexDenial(EvaluationContext evaluation, Table table, IEnumerable<TableIndex> indexes) =>
        UserOf(evaluation) is null || evaluation.OnlyDescribes ? null
        : indexes.Select(table.Storage.LayoutOf).SelectMany(static layout => layout.Expressions.Append(layout.Condition))
            .SelectMany(static expression => expression?.Routines ?? []).Select(NamedObject.Of)
            .Where(routine => !May(evaluation, routine, Privileges.Execute)).Select(Denied).FirstOrDefault();

    /// <summary>Checks that a table's owner can read and lock its rows, because foreign key checks run as that owner.</summary>
    /// <returns>The object on which the owner lacks a privilege, or null.</returns>
    public static NamedObject? FindKeyDenial(CatalogImage catalog, Table table, IEnumerable<int> columns)
    {
        SecurityImage security = catalog.Security;
        if (security.GetOwner(Oids.Of(table.Id)) is not { IsSuperuser: false } owner)
            return null;
        NamedObject relation = NamedObject.Of(catalog.Objects.GetRelation(table.Id));
        NamedObject schema = NamedObject.Of(relation.Relation!.Schema);
        if (!SchemaNames.IsTemporary(table.Schema) && !security.May(owner, schema, Privileges.Usage))
            return schema;
        return columns.All(column => security.May(owner, relation, Privileges.Select, column))
            && security.MayAnyColumn(owner, relation, Privileges.Update) ? null : relation;
    }

    /// <summary>Checks USAGE on the schemas in an expression that is being stored, because later binding does not check them.</summary>
    public static void CheckSchemasIn(EvaluationContext evaluation, string expression)
    {
        List<Token> tokens = UserOf(evaluation) is null ? [] : Lexer.Read(expression, null, out _);
        for (int at = 0; at + 3 < tokens.Count; at++)
        {
            if (tokens[at + 1].Is(".") && (tokens[at + 3].Is("(") || (at > 0 && tokens[at - 1].Is("::"))))
                CheckSchema(evaluation, tokens[at].Text, Privileges.Usage);
        }
    }

    /// <summary>Removes the DETAIL of a constraint violation, which shows row values, unless the user may read those columns.</summary>
    public static SqlException Redact(SqlException error, EvaluationContext evaluation)
    {
        if (error is not { SqlState: ['2', '3', ..], Detail: not null, SchemaName: { } schema, TableName: { } name }
            || UserOf(evaluation) is not { } user
            || !evaluation.Server!.Objects.TryGetRelation(schema, name, out RelationEntry? table))
            return error;
        ConstraintEntry? key = table.Constraints.FirstOrDefault(each => each.Kind != 'c' && each.Name == error.ConstraintName);
        IEnumerable<ColumnEntry> shown = key is null ? table.Columns
            : key.Referenced is { } parent && error.Message.StartsWith("update or delete", StringComparison.Ordinal)
                ? parent.Columns.Where(column => key.ReferencedColumns.Contains(column.Number))
            : table.Columns.Where(column => key.Columns.Contains(column.Number));
        CatalogImage catalog = evaluation.Server!.Catalog;
        return shown.All(column => catalog.Security.May(user, NamedObject.Of(column.Relation), Privileges.Select, column.Id)
            && !HasRowSecurity(catalog, Oids.IdOf(column.Relation.Oid), user)) ? error : error.WithoutDetail();
    }

    public static SqlException Denied(NamedObject item) => AccessErrors.Denied($"permission denied for {item}");
}
