using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Session;

/// <summary>The named prepared statements of a session.</summary>
internal sealed class PreparedStatements
{
    private const int StatementsMax = 65_536;

    private readonly Dictionary<string, PreparedStatement> _statements = new(StringComparer.Ordinal);

    public IEnumerable<PreparedStatement> All => _statements.Values;

    public int Count => _statements.Count;

    public PreparedStatement? Find(string name) => _statements.GetValueOrDefault(name);

    public void Add(PreparedStatement statement, TimeProvider clock)
    {
        if (_statements.Count == StatementsMax)
            throw new SqlException(SqlState.LimitExceeded, $"a session can have {StatementsMax} prepared statements at most");
        if (!_statements.TryAdd(statement.Name, statement))
            throw new SqlException(SqlState.DuplicatePrepared, $"prepared statement \"{statement.Name}\" already exists");
        statement.PreparedAt = Timestamps.ToMicroseconds(clock.GetUtcNow());
    }

    /// <exception cref="SqlException">The statement is invalid, or the name is already in use.</exception>
    public void Add(Prepare prepare, string source, CatalogImage catalog, EvaluationContext evaluation)
    {
        TypeBinder types = new PlanContext(catalog, evaluation, new ParameterTable([], names: null)).Types;
        StatementPlan plan = Authorization.PlanToDescribe(evaluation, context => StatementPlan.Create(
            prepare.Statement.Statement, catalog, context, new([.. prepare.ParameterTypes.Select(types.Resolve)], names: null)));
        PreparedText text = new([prepare.Statement], parameterNames: null);
        Add(new PreparedStatement(prepare.Name, source, text, plan.ParameterTypes) { IsFromSql = true }, evaluation.Clock);
    }

    public void Remove(string? name)
    {
        if (name is null)
            _statements.Clear();
        else if (!_statements.Remove(name))
            throw Missing(name);
    }

    /// <summary>Returns the statement if it is EXECUTE, or the EXECUTE in an EXPLAIN or a CREATE TABLE AS, or null.</summary>
    public static Execute? FindExecute(Statement statement) =>
        ((statement as Explain)?.Statement ?? (statement as CreateTableAs)?.Source ?? statement) as Execute;

    /// <summary>Starts the prepared statement that EXECUTE names. <paramref name="whole"/> is the statement that contains it.</summary>
    public ScriptRun Open(SqlSession session, Execute execute, Statement whole, CancellationToken cancellationToken)
    {
        PreparedStatement prepared = Find(execute.Name) ?? throw Missing(execute.Name);
        if (!prepared.IsFromSql && (!prepared.IsPlanned || prepared.Text.Statements is [{ AsOf: not null }]))
            throw SqlException.NotSupported("EXECUTE of a statement that PREPARE would not accept");
        if (execute.Arguments.Count != prepared.ParameterTypes.Count)
        {
            throw new SqlException(SqlState.SyntaxError, $"wrong number of parameters for prepared statement \"{execute.Name}\"")
            {
                Detail = $"Expected {prepared.ParameterTypes.Count} parameters but got {execute.Arguments.Count}.",
            };
        }

        PreparedText text = (whole, prepared.Text.Statements) switch
        {
            (Explain explain, [var only]) =>
                new([only with { Statement = explain with { Statement = only.Statement } }], prepared.Text.ParameterNames),
            (CreateTableAs { IsMaterializedView: false } create, [{ Statement: Query query } only]) =>
                new([only with { Statement = create with { Source = query } }], prepared.Text.ParameterNames),
            (CreateTableAs { IsMaterializedView: true }, _) =>
                throw new SqlException(SqlState.SyntaxError, "syntax error at or near \"execute\"", execute.Position),
            (CreateTableAs, _) => throw new SqlException(SqlState.WrongObjectType, "prepared statement is not a SELECT"),
            _ => prepared.Text,
        };
        return new ScriptRun(session, text, [], cancellationToken)
        {
            ComputeParameters = (catalog, evaluation) => Compute(execute, prepared, catalog, evaluation),
        };
    }

    private static StatementParameter[] Compute(
        Execute execute, PreparedStatement prepared, CatalogImage catalog, EvaluationContext evaluation)
    {
        PlanContext plan = new(catalog, evaluation, new ParameterTable([], names: null)) { RefusesSteps = true };
        StatementParameter[] parameters = new StatementParameter[execute.Arguments.Count];
        for (int i = 0; i < parameters.Length; i++)
        {
            SqlType type = catalog.Types.Get(prepared.ParameterTypes[i].Oid);
            Scope scope = new(outer: null);
            BoundExpression given = plan.Expressions.Bind(execute.Arguments[i], scope);
            if (scope.Subqueries.Count > 0)
                throw new SqlException(SqlState.FeatureNotSupported, "cannot use subquery in EXECUTE parameter", execute.Position);
            BoundExpression value =
                plan.Types.Convert(given, type, TypeModifier.None, CastContext.Assignment, execute.Arguments[i].Position)
                ?? throw new SqlException(SqlState.DatatypeMismatch,
                    $"parameter ${i + 1} of type {given.Type} cannot be coerced to the expected type {type}", execute.Arguments[i].Position)
                {
                    Hint = "You will need to rewrite or cast the expression.",
                };
            parameters[i] = new StatementParameter(type, value.Evaluate(new SqlValue[plan.Layout.Count], StatementRun.For(evaluation)));
        }

        return parameters;
    }

    public static SqlException Missing(string name) =>
        new(SqlState.UndefinedPrepared, $"prepared statement \"{name}\" does not exist");
}
