using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl;

/// <summary>The state of one DDL statement: its transaction, the catalog that it started from, and its pending catalog changes.</summary>
internal sealed class DdlContext(TransactionStore store, CatalogImage catalog, EvaluationContext evaluation,
    CancellationToken cancellationToken)
{
    private bool _isComplete;

    public TransactionStore Store { get; } = store;

    public CatalogImage Catalog { get; } = catalog;

    public EvaluationContext Evaluation { get; } = evaluation;

    public CancellationToken Cancellation { get; } = cancellationToken;

    public CatalogChange Change => field ??= new(Store, Catalog)
    {
        Owner = Evaluation.Server?.User,
        DrawId = lowest => Schema.DrawId(lowest),
        Qualify = text => Seal.Read(text).IsNone ? QualifyNames(text) : text,
        FixLiterals = (text, columns, type) => text.Contains('\'', StringComparison.Ordinal)
            || text.Contains(" COLLATE ", StringComparison.Ordinal)
            || (Catalog.Defined.Types.Definitions.Any() && text.AsSpan().ContainsAny(':', '['))
            || (Catalog.Defined.Routines.Count > 0 && text.Contains('(', StringComparison.Ordinal))
            ? Use(text, Definitions.Bind(DefinitionSite.BinderOf(text, columns, type), out _)) : text,
    };

    public StoredDefinitions Definitions => field ??= new(Catalog, Evaluation);

    /// <summary>What new texts meant before this statement, if the statement itself could change that.</summary>
    public Dictionary<DefinitionKey, Definition> NewDefinitions { get; } = [];

    public Homes Homes => Schema.Session.Engine.Homes;

    public DdlLocks Locks => new(this);

    public ObjectLocks ObjectLocks => new(this);

    /// <summary>
    /// Whether the statement only validates constraints that all writers already enforce, so that writers need not be blocked.
    /// </summary>
    public bool OnlyValidates { get; set; }

    /// <summary>Whether writers wait for the whole of a rebuild, because they would fail until its end.</summary>
    public bool BlocksWriters { get; set; }

    public ObjectFinder Finder => new(CreatePlan());

    /// <summary>Returns a bound text in a form that means the same in every session, and has its objects locked.</summary>
    /// <remarks>A transaction that renames a sequence or overloads a function cannot see an uncommitted text, so it would neither rewrite
    /// nor check it. Afterwards, <c>nextval('s')</c> or <c>f(1)</c> would mean another object.</remarks>
    public string Use(string text, PlanContext plan)
    {
        Definition definition = new DefinitionResolver(text, plan).Resolve();
        Change.NestsArrays |= plan.Names!.NestsArrays;
        foreach (uint oid in definition.Needs)
        {
            Change.UsedObjects.Add(oid);
            if (Catalog.Defined.Routines.TryGetValue(oid, out Routine? routine))
                Change.CalledNames.Add((routine.Schema, routine.Name));
            else if (Catalog.Objects.TryGetRelation(oid, out RelationEntry? relation)
                && (relation.Table?.Id ?? relation.Sequence?.Id ?? relation.View?.Id) is { } id)
                Change.UsedRelations.Add(id);
            else if (Definition.NameOf(Catalog, oid) is (null, var schema))
                Change.UsedSchemas.Add(schema);
        }

        return new DefinitionPrinter(definition, Catalog, Catalog) { SpellsOut = [ReferenceKind.Object] }.Print();
    }

    /// <summary>Qualifies the types and functions in a text from <see cref="ExpressionText"/>, before it is bound.</summary>
    private string QualifyNames(string expression)
    {
        (PlanContext plan, TokenEdits edits) = (CreatePlan(), new TokenEdits(expression));
        foreach ((int at, Token token) in edits.Tokens.Index().Where(static each => TokenReader.IsName(each.Item)))
        {
            if (SchemaAt(edits.Tokens.ElementAtOrDefault(at - 1), new ObjectName(0, null, token.Text), edits.Tokens[at + 1]) is { } schema)
                edits.Replace(at, 1, DefinitionPrinter.Join(schema, token.Text));
        }

        return edits.ToString();

        string? SchemaAt(Token previous, ObjectName name, Token next) => previous.Is(".") || next.Is(".") ? null
            : previous.Is("collate")
                ? Catalog.Collations.Find(name, plan.SchemasOf(name)) is { Rules.IsUserDefined: true } own ? own.Schema : null
            : previous.Is("::") ? plan.FindType(name) is { } type
                && (type.IsUserDefined || CatalogTypes.WasAddedLater(name.Name)) ? type.Schema : null
            : !next.Is("(") || (name.Name != UuidFunctions.Version7 && FunctionCatalog.BuiltIn.GetFunctions(name.Name).Count > 0) ? null
            : plan.FindRoutines(name) is [var first, ..] && (name.Name != UuidFunctions.Version7 || plan.ComesFirst(first)) ? first.Schema
            : name.Name == UuidFunctions.Version7 && plan.FindRoutines(name).All(static each => each.Parameters.Count == 0)
                ? SystemRelation.PgCatalog : null;
    }

    /// <summary>Returns the text under which the catalog stores an expression, with qualified names and fixed literals.</summary>
    /// <param name="expression">The expression as parsed.</param>
    /// <param name="columns">The columns that the expression may reference.</param>
    /// <param name="type">The target type, if the value is assigned to a column.</param>
    public string Write(Expression expression, IEnumerable<Column> columns, SqlType? type = null)
    {
        string text = ExpressionText.Write(expression);
        Authorization.CheckSchemasIn(Evaluation, text);
        return Change.FixLiterals(Change.Qualify(text), columns, type);
    }

    /// <summary>Returns a context for a further DDL step, whose catalog includes the changes that were finished so far.</summary>
    public async ValueTask<DdlContext> ReloadAsync(bool checksNothing = false)
    {
        await CompleteAsync().ConfigureAwait(false);
        CatalogImage current = await Schema.Session.Engine.Catalogs.ReadAsync(Store, Cancellation).ConfigureAwait(false);
        await Schema.PrepareIdsAsync(current, Cancellation).ConfigureAwait(false);
        ServerView server = Evaluation.Server!.With(current);
        return new DdlContext(Store, current, Evaluation with { Host = server, SkipsPrivilegeChecks = checksNothing }, Cancellation);
    }

    /// <summary>Runs a DDL statement that this one implies, without privilege or ownership checks.</summary>
    public async ValueTask RunStepAsync(Statement step) =>
        await new DdlRunner(await ReloadAsync(checksNothing: true).ConfigureAwait(false)).RunAsync(step).ConfigureAwait(false);

    public void Notice(string message, string state = SqlState.Success, string? detail = null)
    {
        if (!Evaluation.SkipsPrivilegeChecks)
            Evaluation.Server?.Session.Notices.Add(new ShardForgeNotice("NOTICE", state, message) { Detail = detail });
    }

    /// <summary>Throws the error, or reports it as a "skipping" notice under IF EXISTS or IF NOT EXISTS.</summary>
    public void Skip(SqlException error, bool isAllowed) => Notice(isAllowed ? $"{error.Message}, skipping" : throw error,
        error.Message.EndsWith("exists", StringComparison.Ordinal) ? error.SqlState : SqlState.Success);

    public TransactionDdl Schema =>
        (TransactionDdl)(Store.Schema ??= new TransactionDdl(Evaluation.Server!.SessionAs<IDdlSession>(), Store));

    /// <summary>Applies the COLLATE clause of a column, a field or a domain.</summary>
    public SqlType Collate(SqlType type, ObjectName? name) => CollationBinder.Collate(CreatePlan(), type, name);

    /// <summary>The name of the command, as shown in messages and in the progress view.</summary>
    public string Command { get; set; } = "ALTER TABLE";

    /// <summary>Completes a finished catalog change. Must be called before the resulting catalog is read.</summary>
    public ValueTask CompleteAsync()
    {
        if (_isComplete || !Change.IsFinished)
            return default;
        _isComplete = true;
        return DdlCompletion.CompleteAsync(this);
    }

    /// <summary>Creates the runtime state for evaluating expressions that were bound with <paramref name="plan"/>.</summary>
    public StatementRun CreateRun(PlanContext plan) => new()
    {
        Parameters = [],
        Context = Evaluation,
        Store = Store,
        Sequences = Schema.Session.Sequences,
        Width = plan.Layout.Count,
        TransactionId = Store.Id,
        Cancellation = Cancellation,
    };

    public PlanContext CreatePlan() => new(Catalog, Evaluation, new ParameterTable([], names: null));

    /// <summary>Rejects the parameters in the expressions that were bound with a plan, because DDL has no values for them.</summary>
    public static void RequireNoParameters(PlanContext plan)
    {
        if (plan.Parameters.Types.Count > 0)
            throw new SqlException(SqlState.UndefinedParameter, "there is no parameter $1");
    }

    /// <summary>Resolves the schema in which a new object is created, and checks the CREATE privilege on it.</summary>
    public string SchemaOf(ObjectName name)
    {
        Evaluation.RequireOwnDatabase(name);
        string schema = Evaluation.ResolveSchema(name.Schema ?? Evaluation.CurrentSchema
            ?? throw new SqlException(SqlState.UndefinedSchema, "no schema has been selected to create in", name.Position));
        Authorization.CheckSchema(Evaluation, schema, Privileges.Create);
        if (schema is "pg_catalog" or "information_schema")
            throw new SqlException(SqlState.InsufficientPrivilege, $"permission denied to create \"{schema}.{name.Name}\"", name.Position);
        return Catalog.HasSchema(schema)
            ? schema
            : throw new SqlException(SqlState.UndefinedSchema, $"schema \"{schema}\" does not exist", name.Position);
    }

    /// <summary>
    /// Generates a name such as <c>table_column_key</c>, truncated to fit and numbered if it is taken. The rules are PostgreSQL's, because
    /// migrations rely on the generated names.
    /// </summary>
    public string ChooseName(string schema, IReadOnlyList<string> parts, IEnumerable<string> alsoTaken)
    {
        HashSet<string> taken = [.. alsoTaken];
        string label = parts[^1];
        for (int number = 0; ; number++)
        {
            Cancellation.ThrowIfCancellationRequested();
            string name = Join(parts, number == 0 ? label : $"{label}{number}");
            if (!taken.Contains(name) && !IsTaken(schema, name) && (label is "idx" or "seq" or "stat" || !IsOfOtherConstraint(name)))
                return name;
        }

        // After "alter table t rename to old", the foreign key of a new table t is t_a_fkey1, and later migrations rely on that name.
        // The table's own family is left to the caller, who knows what the statement has dropped.
        bool IsOfOtherConstraint(string name) => Catalog.Links.Named(name).Select(Catalog.FindTable).Any(other => other?.Schema == schema
            && (other.Checks.Any(each => each.Name == name) || other.ForeignKeys.Any(each => each.Name == name))
            && !(Catalog.TryGetTable(schema, parts[0], out Table? own) && Catalog.FamilyOf(own).Exists(each => each.Id == other.Id)));
    }

    /// <summary>Whether a relation name is in use. The name of an index or sequence that this statement has dropped is free.</summary>
    public bool IsTaken(string schema, string name) => Catalog.TryGetIndexOwner(schema, name, out Table? owner)
        ? Change.TablesAmong([owner.Id]).Any(table => table.Id == owner.Id && table.Indexes.Any(index => index.Name == name))
        : Catalog.TryGetSequence(schema, name, out Sequence? sequence)
            ? Change.ChangedSequences.GetValueOrDefault(sequence.Id, sequence) is not null
        : Catalog.IsTaken(schema, name);

    /// <summary>Joins the parts of a generated name. The longer of the table part and the column part is truncated first.</summary>
    private static string Join(IReadOnlyList<string> parts, string label)
    {
        string first = parts[0];
        string second = string.Join('_', parts.Skip(1).Take(parts.Count - 2));
        int room = Identifiers.BytesMax - label.Length - 1 - (second.Length > 0 ? 1 : 0);
        while (Bytes(first) + Bytes(second) > room)
        {
            if (Bytes(first) > Bytes(second))
                first = first[..^1];
            else
                second = second[..^1];
        }

        return second.Length > 0 ? $"{first}_{second}_{label}" : $"{first}_{label}";
    }

    private static int Bytes(string text) => System.Text.Encoding.UTF8.GetByteCount(text);
}
