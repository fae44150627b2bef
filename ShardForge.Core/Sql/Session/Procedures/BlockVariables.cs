using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The variables of a running PL/pgSQL block. Every embedded statement receives all of them as parameters.</summary>
internal sealed class BlockVariables(SqlSession session, CancellationToken cancellationToken)
{
    private readonly List<(Declaration Declaration, int Modifier)> _declared = [];
    private readonly List<StatementParameter> _values = [];

    // Caches that are valid for the current variables, types and catalog. An expression that needs a full statement is null.
    private readonly Dictionary<string, BoundExpression?> _expressions = [];
    private readonly Dictionary<string, PreparedText> _statements = [];
    private readonly Dictionary<Expression, BoundExpression?> _subscripts = new(ReferenceEqualityComparer.Instance);
    private EvaluationContext? _context;

    public int Count => _values.Count;

    private InPlaceValues InPlace => field ??= new(_values);

    /// <summary>Returns the values for a statement, which may keep them.</summary>
    public StatementParameter[] GetValues()
    {
        InPlace.Flush(reader: null);
        InPlace.Share();
        return [.. _values];
    }

    /// <summary>Reloads the catalog and settings. Called after a statement that may have changed them, and after a rollback.</summary>
    public async ValueTask ReloadAsync()
    {
        TransactionStore store = await session.Transaction.GetStoreAsync(beginsNow: false, cancellationToken).ConfigureAwait(false);
        await store.BeginStatementAsync(cancellationToken).ConfigureAwait(false);
        _context = session.CreateContext(await session.Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false))
            .WithCancellation(cancellationToken);
        Forget();
    }

    private void Forget()
    {
        _expressions.Clear();
        _statements.Clear();
        _subscripts.Clear();
    }

    public void Declare(Declaration declaration, StatementParameter value)
    {
        cancellationToken.ThrowIfCancellationRequested();
        (SqlType type, int modifier) = declaration.Type is null ? (value.Type, TypeModifier.None) : Resolve(declaration.Type);
        _declared.Add((declaration, modifier));
        _values.Add(new StatementParameter(type, SqlValue.Null));
        Forget();
        Store(Count - 1, value);
    }

    private (SqlType Type, int Modifier) Resolve(TypeReference reference)
    {
        if (reference is { IsOfColumn: true, Name: { Schema: null, Name: var other } })
            return (_values[IndexOf(other)].Type, _declared[IndexOf(other)].Modifier);
        PlanContext plan = CreatePlan();
        SqlType type = plan.Types.Resolve(reference);
        return (type, reference.IsOfColumn ? plan.Types.GetColumn(reference.Name).Modifier : TypeModifier.Encode(type, reference));
    }

    /// <summary>Leaves a scope by removing all variables except the first <paramref name="count"/>.</summary>
    public void Leave(int count)
    {
        if (count < Count)
            Forget();
        for (int index = count; index < Count; index++)
            InPlace.Discard(index);
        _declared.RemoveRange(count, Count - count);
        _values.RemoveRange(count, Count - count);
    }

    private int IndexOf(string name) => _declared.FindLastIndex(each => each.Declaration.Name == name) is >= 0 and int index
        ? index
        : throw new SqlException(SqlState.SyntaxError, $"\"{name}\" is not a known variable");

    public void Store(int index, StatementParameter value)
    {
        (Declaration declaration, int modifier) = _declared[index];
        if (value.Value.IsNull && declaration.IsNotNull)
            throw new SqlException(SqlState.NullNotAllowed,
                $"null value cannot be assigned to variable \"{declaration.Name}\" declared NOT NULL");
        SqlType type = _values[index].Type;
        if (declaration.Type is null && type.IsRow && value.Type.IsRow && !ReferenceEquals(type, value.Type))
        {
            type = value.Type;
            Forget();
        }

        _values[index] = new StatementParameter(type, Convert(value, type, modifier));
        InPlace.Discard(index);
    }

    /// <summary>Converts a value for assignment. Without an assignment cast, it is converted through its text form.</summary>
    public SqlValue Convert(StatementParameter value, SqlType type, int modifier = TypeModifier.None)
    {
        if (value.Type == type && modifier < 0 && !type.IsUserDefined)
            return value.Value;
        TypeBinder types = CreatePlan().Types;
        BoundExpression converted = (value.Value.IsNull
            ? null : types.Convert(new ConstantValue(value.Type, value.Value), type, modifier, CastContext.Assignment, 0))
            ?? types.Assign(new ConstantValue(SqlTypes.Unknown, Cell.Text(Format(value))), type, modifier, 0);
        return Evaluate(converted);
    }

    public string? Format(StatementParameter value) => value.Value.IsNull ? null : value.Type.Format.Format(value.Value, _context!);

    public void Assign(Expression target, StatementParameter value)
    {
        ColumnReference name = SubfieldAssignment.RootOf(target);
        int index = IndexOf(name.Name);
        if (_declared[index].Declaration.IsConstant)
            throw new SqlException(SqlState.ErrorInAssignment, $"variable \"{name.Name}\" is declared CONSTANT");
        if (target is ArrayElement { Operand: ColumnReference { Parts.Count: 1 } } element && FindSubscript(element, index) is { } subscript
            && _values[index].Type is { Element: { } elementType } type
            && (value.Type == elementType || (value.Type == SqlTypes.Int4 && elementType == SqlTypes.Int8)))
        {
            value = new StatementParameter(type, InPlace.SetElement(index, Evaluate(subscript), value.Value));
        }
        else if (target != name)
        {
            PlanContext plan = CreatePlan();
            Scope scope = new(outer: null);
            BoundExpression whole = new SubfieldAssignment(plan, scope)
                .Bind(target, plan.Expressions.Bind(name, scope), new ConstantValue(value.Type, value.Value));
            value = scope.Subqueries.Count == 0 ? new StatementParameter(whole.Type, Evaluate(whole))
                : throw SqlException.NotSupported("A subquery in the target of an assignment");
        }

        Store(index, value);
    }

    /// <summary>Binds the subscript of <c>a[i] := …</c>. Returns null if the assignment may need more than storing the element.</summary>
    private BoundExpression? FindSubscript(ArrayElement target, int index)
    {
        if (_declared[index].Modifier >= 0 || _values[index].Type is not { IsArray: true, IsUserDefined: false, Element.IsRow: false })
            return null;
        if (_subscripts.TryGetValue(target, out BoundExpression? known))
            return known;
        Scope scope = new(outer: null);
        BoundExpression? bound = new SubscriptBinder(CreatePlan()).BindIndex(target.Index, scope);
        return _subscripts[target] = scope.Subqueries.Count == 0 ? bound : null;
    }

    /// <summary>Runs an assignment of the form <c>s := s || …</c> on a text without copying it. Returns false for any other.</summary>
    public bool TryAppend(Expression target, string expression)
    {
        if (target is not ColumnReference { Parts: [var name] })
            return false;
        int index = IndexOf(name);
        if (_values[index].Type != SqlTypes.Text || _values[index].Value.IsNull || _declared[index].Declaration.IsConstant
            || Find(expression) is not { } bound || !InPlaceValues.Extends(bound, index))
            return false;
        SqlValue added = Evaluate(bound, emptied: index);
        if (added.IsNull)
            Store(index, new StatementParameter(SqlTypes.Text, added));
        else
            InPlace.Append(index, added.Text);
        return true;
    }

    /// <summary>Assigns a result row. A single target of a row type takes all columns, and otherwise each target takes one.</summary>
    public void Assign(IReadOnlyList<Expression> targets, SqlType shape, SqlValue[] row)
    {
        if (targets is [ColumnReference only] && IndexOf(only.Name) is var index && _values[index].Type.IsRow)
        {
            SqlType type = _declared[index].Declaration.Type is null ? shape : _values[index].Type.Base;
            SqlValue[] fields = [.. type.Fields!.Select((field, i) => Convert(ColumnAt(i), field.Type, field.Modifier))];
            Assign(only, new StatementParameter(type, new RowTypeFormat(type.Fields!).Create(fields)));
            return;
        }

        for (int i = 0; i < targets.Count; i++)
            Assign(targets[i], ColumnAt(i));

        StatementParameter ColumnAt(int i) => i < row.Length ? new(shape.Fields![i].Type, row[i]) : new(SqlTypes.Unknown, SqlValue.Null);
    }

    /// <summary>Evaluates a simple expression directly, or returns null if it must run as a SELECT.</summary>
    public StatementParameter? TryCompute(string text) =>
        Find(text) is { } bound ? new StatementParameter(bound.Type, Evaluate(bound)) : null;

    private BoundExpression? Find(string text) =>
        _expressions.TryGetValue(text, out BoundExpression? bound) ? bound : _expressions[text] = TryBind(text);

    private BoundExpression? TryBind(string text)
    {
        try
        {
            Grammar grammar = new(text, parameterNames: null);
            Scope scope = new(outer: null);
            BoundExpression bound = CreatePlan().Expressions.Bind(grammar.Expressions.Parse(), scope);
            return scope.Subqueries.Count == 0 && grammar.Tokens.Current.Kind == TokenKind.End ? bound : null;
        }
        catch (SqlException)
        {
            // The text may be valid after SELECT, as "count(*) from t" is. If not, that statement reports the error.
            return null;
        }
    }

    /// <summary>Evaluates an expression. The variable with the index <paramref name="emptied"/> is read as an empty text.</summary>
    private SqlValue Evaluate(BoundExpression bound, int emptied = -1)
    {
        InPlace.Flush(bound, except: emptied);
        SqlValue[] row = [.. _values.Select(static each => each.Value)];
        if (emptied >= 0)
            row[emptied] = SqlValue.From("");
        SqlValue result = bound.Evaluate(row, StatementRun.For(_context!));
        if (result.Reference is SqlArray or SqlRecord)
            InPlace.Share();
        return result;
    }

    public PreparedText Prepare(string text) => _statements.TryGetValue(text, out PreparedText? known) ? known
        : _statements[text] = new PreparedText(SqlParser.Parse(text), CreateNames(areInRow: false));

    private PlanContext CreatePlan() =>
        new(_context!.Server!.Catalog, _context!,
        new ParameterTable(_values.ConvertAll(static each => each.Type), CreateNames(areInRow: true)));

    private VariableNames CreateNames(bool areInRow)
    {
        VariableNames names = new() { RefusesConflicts = true, AreInRow = areInRow };
        for (int i = 0; i < Count; i++)
            names[_declared[i].Declaration.Name] = i + 1;
        return names;
    }
}
