using ShardForge.Metadata;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Finds the stored expressions that a node below feature level 4 cannot evaluate, so it could not write to a table.</summary>
internal static class NewerExpressions
{
    private const string What = "Such expressions";

    /// <summary>Raises the feature level if the expressions of some tables need that.</summary>
    public static async ValueTask RequireLevelAsync(DdlContext context, IEnumerable<Table> tables)
    {
        if (!IsAgreed(context) && tables.Any(table => AreIn(table, context)))
            await context.RequireNewestLevelAsync(What).ConfigureAwait(false);
    }

    /// <summary>Does the same after a finished change of a domain or a function, for it and for all that uses it.</summary>
    public static async ValueTask RequireLevelOfUsersAsync(DdlContext context)
    {
        if (IsAgreed(context))
            return;
        DdlContext after = await context.ReloadAsync().ConfigureAwait(false);
        CatalogImage catalog = after.Catalog;
        long[] users = [.. context.Change.UsedObjects.Select(catalog.Defined.Find).OfType<SchemaObject>()
            .SelectMany(IEnumerable<long> (each) => each is Routine ? TextUsers.Reaching(catalog, each.Id, each.Name) : [each.Id])];
        if (users.Select(id => catalog.Defined.Find(Oids.Of(id))).OfType<UserType>().Any(type => AreIn(type, after)))
            await context.RequireNewestLevelAsync(What).ConfigureAwait(false);
        await RequireLevelAsync(after, users.Select(catalog.FindTable).OfType<Table>()).ConfigureAwait(false);
    }

    private static bool IsAgreed(DdlContext context) => context.Store.Client.Context.Features.IsAgreed(FeatureLevels.Locks);

    private static bool AreIn(Table table, DdlContext context) =>
        table.Columns.Select(static column => column.Default).Concat(table.Checks.Select(static check => check.Condition)).OfType<string>()
            .Any(text => IsNewer(text, table.Columns, Calls.Any, context))
        || table.Columns.Select(static column => column.Generated).OfType<string>()
            .Concat(table.Indexes.SelectMany(static index => index.Expressions))
            .Any(text => IsNewer(text, table.Columns, Calls.InlinedAndImmutable, context)
                || (Bind(text, table.Columns, context.Catalog, context).Value is { } value && WasNotImmutable(value)))
        || table.Columns.Any(column => column.Generated is { } text && NeedsSession(text, column, table, context));

    /// <summary>Whether the cast of a generated value to its column's type depends on the session, which such a node refuses.</summary>
    private static bool NeedsSession(string text, Column column, Table table, DdlContext context) =>
        Bind(text, table.Columns, context.Catalog, context) is { Value: { } value, Plan: var plan }
        && plan.Types.Convert(value, column.Type, column.Modifier, CastContext.Assignment, position: 0) is { } stored
        && !VolatilityCheck.IsImmutable(stored);

    /// <summary>Whether <c>date_trunc</c> has a time zone or an array is cast by text, which such a node takes for stable.</summary>
    private static bool WasNotImmutable(BoundExpression value) =>
        value is FunctionValue { Function: { Name: "date_trunc", Arguments.Count: 3 } }
            or CastValue { IsImmutable: false, Type.IsArray: true } || value.Operands.Any(WasNotImmutable);

    private static bool AreIn(UserType type, DdlContext context)
    {
        Column[] value = [new Column { Id = 1, Name = "value", Type = context.Catalog.Types.Get(type.Oid).Base }];
        return (type.Default is { } text && IsNewer(text, [], Calls.Any, context))
            || type.Checks.Any(check => IsNewer(check.Condition, value, Calls.Inlined, context));
    }

    private static bool IsNewer(string text, IReadOnlyList<Column> columns, Calls allowed, DdlContext context)
    {
        CatalogImage catalog = context.Catalog;
        if (HasNewName(text))
            return true;
        if (catalog.Defined.Routines.Count == 0 || Bind(text, columns, catalog, context).Plan is not { CalledRoutines: [_, ..] } plan)
            return false;
        if (plan.CalledRoutines.Exists(static routine => HasNewName(routine.Body)))
            return true;

        // Such a node goes by a function's declaration, and not by its body.
        if (allowed == Calls.InlinedAndImmutable && plan.Objects.Exists(
            used => used.LiteralType is null && catalog.Defined.Find(used.Oid) is Routine { Volatility: not Volatility.Immutable }))
        {
            return true;
        }

        if (allowed == Calls.Any)
            return false;

        // It runs every function that it cannot inline in a plan step, which this node does with volatile ones.
        ObjectImage allVolatile = plan.CalledRoutines.Aggregate(
            catalog.Defined, static (all, routine) => all.With(routine.Oid, routine with { Volatility = Volatility.Volatile }));
        return Bind(text, columns, new(catalog.Version, catalog.NextId, catalog.Contents with { Defined = allVolatile }), context).HasSteps;
    }

    private static (PlanContext Plan, bool HasSteps, BoundExpression? Value) Bind(
        string text, IReadOnlyList<Column> columns, CatalogImage catalog, DdlContext context)
    {
        PlanContext plan = new(
            catalog, context.Evaluation.As(Role.Administrator) with { SkipsPrivilegeChecks = true }, new ParameterTable([], names: null));
        Scope scope = new(outer: null);
        scope.Tables.Add(
            new ScopeTable("", [.. columns.Select(column => new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier))]));
        BoundExpression? value = null;
        try
        {
            value = plan.Expressions.BindValue(StoredSpelling.Read(text), scope);
        }
        catch (SqlException)
        {
            // The text already has a new name that this statement gives to an object. It was checked under the old one.
        }

        return (plan, scope.Subqueries.Count > 0, value);
    }

    /// <summary>Returns the level of the oldest built-in function that a token may call, or 0 if it calls none.</summary>
    public static int LevelOfCall(List<Token> tokens, int at) => !TokenReader.IsName(tokens[at]) || !tokens[at + 1].Is("(")
        || (at > 1 && tokens[at - 1].Is(".") && tokens[at - 2].Text is not (SystemRelation.PgCatalog or SystemRelation.InformationSchema))
            ? 0 : FunctionCatalog.BuiltIn.GetFunctions(tokens[at].Text).Min(static each => (int?)each.Level) ?? 0;

    private static bool HasNewName(string text)
    {
        List<Token> tokens = Lexer.Read(text, null, out _);
        if (tokens.Exists(static token => token.Kind != TokenKind.String && token.Text is "*=" or "*<>") || ExpressionColumns.HasStar(text))
            return true;
        return Enumerable.Range(0, tokens.Count - 1).Any(at => TokenReader.IsName(tokens[at]) && tokens[at].Text is var name
            && (SqlJsonParser.IsFunction(tokens[at]) ? tokens[at + 1].Is("(")
                : name == "json" ? Follows(at, "is") || (Follows(at, "not") && Follows(at - 1, "is"))
                : Follows(at, "collate") ? name is not ("C" or "POSIX" or "default" or "ucs_basic" or SystemRelation.PgCatalog)
                : Follows(at, "::") || (Follows(at, ".") && tokens[at - 2].Text == SystemRelation.PgCatalog && Follows(at - 2, "::"))
                ? SqlTypes.TryGet(name, out SqlType? type) && type.Level >= FeatureLevels.Release03
                : LevelOfCall(tokens, at) >= FeatureLevels.Release03));

        bool Follows(int at, string word) => at > 0 && tokens[at - 1].Is(word);
    }

    /// <summary>The user-defined functions that such a node can call in one kind of expression.</summary>
    private enum Calls
    {
        Any,
        Inlined,
        InlinedAndImmutable,
    }
}
