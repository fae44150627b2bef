using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Resolves type names, inserts casts, and folds constant expressions.</summary>
internal sealed class TypeBinder(BindContext plan)
{
    /// <summary>Whether a literal such as 'today' was converted to a value, which makes the plan valid for this execution only.</summary>
    public bool HasReadClock { get; private set; }

    /// <summary>Whether the statement's input has composite values that were parsed without their domains' checks, as in COPY.</summary>
    public bool HasUncheckedRows { get; set; }

    private EvaluationContext ForLiterals => field ??=
        plan.Evaluation with { OnLiteralReadsClock = () => HasReadClock = true, TextSearch = plan.Catalog.Defined.TextSearch };

    public DomainBinder Domains => field ??= new DomainBinder(plan);

    /// <exception cref="SqlException">42704: the type does not exist.</exception>
    public SqlType Resolve(TypeReference reference) => Find(reference) ?? throw (MissingFeatures.IsType(reference.Name)
        ? SqlException.NotSupported($"Type {reference.Name.Name}", reference.Position)
        : FindMissingMultirange(reference.Name) ?? new ObjectFinder(plan).Missing(ObjectKind.Type, reference.Name).At(reference.Position));

    /// <summary>Returns the error for the name that PostgreSQL gives to the multirange of a user's range type, or else null.</summary>
    public SqlException? FindMissingMultirange(ObjectName name)
    {
        int at = name.Name.IndexOf("multirange", StringComparison.Ordinal);
        string[] ranges = at < 0 ? []
            : [name.Name.Remove(at, "multi".Length), name.Name.Replace("_multirange", "", StringComparison.Ordinal)];
        return ranges.Select(each => plan.Catalog.Types.Find(name with { Name = each }, plan.SchemasOf(name)))
            .FirstOrDefault(static type => type is { IsUserDefined: true, RangeElement: not null }) is { } range
            ? MissingFeatures.MultirangeOf(range, name.Position) : null;
    }

    public SqlType? Find(TypeReference reference)
    {
        ObjectName name = reference.Name;
        if (!reference.IsStored)
            Authorization.CheckQualifier(plan, reference.IsOfColumn ? name.Catalog : name.Schema);
        if (reference.IsOfColumn)
            return GetColumn(name).Type;
        if (plan.FindType(name) is not { } type)
            return null;
        if (type.IsUserDefined)
            plan.Objects.Add(new UsedObject(type.Oid, type.Schema, type.Name, name.Position));
        if (reference.ArrayDimensions > 0 && type is { IsUserDefined: false, Name: "oidvector" or "int2vector" })
            throw SqlException.NotSupported($"An array of {type.Name}", name.Position);
        type = reference.ArrayDimensions > 0 && !type.IsArray ? type.Array : type;
        return type.Oid == 0 ? null : Domains.Note(type);
    }

    /// <summary>Resolves the column in a type reference such as <c>users.id%type</c>.</summary>
    public ColumnEntry GetColumn(ObjectName name) =>
        new ObjectFinder(plan).Get(ObjectKind.Table, new ObjectName(name.Position, name.Catalog, name.Schema ?? ""))
            .Relation!.GetColumn(name.Name);

    /// <summary>Applies an assignment cast, as when a value is stored in a column.</summary>
    public BoundExpression Assign(BoundExpression operand, SqlType type, int modifier, int position) =>
        Convert(operand, type, modifier, CastContext.Assignment, position)
        ?? throw new SqlException(SqlState.DatatypeMismatch, $"expression is of type {operand.Type}, but type {type} is expected",
            position);

    /// <summary>Casts a row to the field types of <paramref name="record"/>, if those are known.</summary>
    public BoundExpression ToShape(BoundExpression row, SqlType record) => record.Fields is null ? row
        : row.Type.Fields is null ? throw CastErrors.CannotCast(row.Type, record, 0)
        : new RowBinder(plan).Convert(row, record, CastContext.Assignment, 0);

    /// <summary>Binds an explicit cast.</summary>
    public BoundExpression Cast(BoundExpression operand, TypeReference reference)
    {
        SqlType type = Resolve(reference);
        return Convert(operand, type, TypeModifier.Encode(type, reference), CastContext.Explicit, reference.Position)
            ?? throw (plan.OnlyBinds && MissingFeatures.IsCast(operand.Type, type)
                ? SqlException.NotSupported($"A cast from {operand.Type} to {type}", reference.Position)
                : CastErrors.CannotCast(operand.Type, type, reference.Position));
    }

    /// <summary>Applies an implicit cast, such as that of an argument to the parameter type of the resolved overload.</summary>
    public BoundExpression CastImplicitly(BoundExpression operand, SqlType type, int position = 0) =>
        type.IsPseudo && operand.Type != SqlTypes.Unknown ? operand
            : Convert(operand, type.IsPseudo && !type.IsRow ? SqlTypes.Text : type, TypeModifier.None, CastContext.Implicit, position)
                ?? throw CastErrors.CannotCast(operand.Type, type, position);

    /// <summary>Resolves an expression that is still untyped to text.</summary>
    public BoundExpression ResolveUnknown(BoundExpression operand) =>
        WithInferredType(operand) is var typed && typed.Type == SqlTypes.Unknown ? CastImplicitly(typed, SqlTypes.Text) : typed;

    /// <summary>Gives an untyped parameter the type that another use has inferred since it was bound, as in BETWEEN.</summary>
    public BoundExpression WithInferredType(BoundExpression operand) =>
        operand is ParameterValue { Index: int index } && operand.Type == SqlTypes.Unknown
            && plan.Parameters.Types[index] is var type && type != SqlTypes.Unknown ? new ParameterValue(type.Base, index) : operand;

    /// <summary>Casts a condition to boolean. <paramref name="clause"/>, such as <c>WHERE</c>, is used in the error message.</summary>
    public BoundExpression ToBoolean(BoundExpression operand, string clause, int position) =>
        Convert(operand, SqlTypes.Boolean, TypeModifier.None, CastContext.Implicit, position)
            ?? throw new SqlException(SqlState.DatatypeMismatch, $"argument of {clause} must be type boolean, not type {operand.Type}",
                position);

    /// <summary>Casts an expression, or returns null if the cast is not allowed in this context.</summary>
    public BoundExpression? Convert(BoundExpression operand, SqlType type, int modifier, CastContext castContext, int position)
    {
        if (operand.Type.Collation is null && type.Collation is null)
            return ConvertType(operand, type, modifier, castContext, position);

        // A cast keeps the collation of its operand, unless the target has one, as a domain or the common type of several values can.
        if (type.Collation is null || operand.Type.IsCollationExplicit)
            type = type.WithCollation(operand.Type.Collation, operand.Type.IsCollationExplicit);
        BoundExpression? converted = ConvertType(operand, type, modifier, castContext, position);
        return converted is null || castContext == CastContext.Assignment
            ? converted : CollationBinder.Relabel(converted, type.Collation, type.IsCollationExplicit);
    }

    private BoundExpression? ConvertType(BoundExpression operand, SqlType type, int modifier, CastContext castContext, int position)
    {
        bool truncates = castContext == CastContext.Explicit;
        if (!type.IsUserDefined)
            return ConvertBase(operand, type, modifier, castContext, truncates, position);

        if (type.ElementDomain is { } domain && operand.Type != type)
            type = domain.Array;

        // A value is checked when it enters a domain, and never again. So a NULL from an outer join passes a NOT NULL domain.
        if (operand.DeclaredType.IsCheckedAs(type)
            && (operand is DomainValue || (type.Parent is not null && operand is not ConstantValue)))
            return operand;
        bool isUntyped = operand.Type == SqlTypes.Unknown && WithInferredType(operand) == operand;

        // A cast cuts a long value, but text that is read as a domain has to fit. An untyped parameter is read so, and so are the elements
        // in the text of an array.
        truncates &= !(isUntyped && operand is ParameterValue && type.Parent is not null)
            && !(type.Underlying is { IsArray: true, Parent: not null } && !operand.Type.IsArray);
        BoundExpression? converted = ConvertBase(operand, type.Base, type.ModifierOr(modifier), castContext, truncates, position);
        if (isUntyped && operand is ParameterValue parameter)
            plan.Parameters.SetInferredType(parameter.Index, type.Plain);

        // The fields of a row have been converted one by one, or have their domains already. A cast from another type may parse them.
        if (type is { IsRow: true, Parent: null } && operand is { Type.Fields: not null } and not ConstantValue && !HasUncheckedRows
            && (operand.Type.IsPseudo || operand.Type == type))
            return converted;
        return converted is null || (converted == operand && type.Parent is null && castContext == CastContext.Implicit)
            ? converted : Domains.Constrain(converted, type);
    }

    private BoundExpression? ConvertBase(
        BoundExpression operand, SqlType type, int modifier, CastContext castContext, bool truncates, int position)
    {
        if (type.Category == TypeCategory.Composite && operand.Type is { IsPseudo: true, Fields: not null })
            return new RowBinder(plan).Convert(operand, type, castContext, position);
        if (type == SqlTypes.Record && operand.Type.IsRow)
            return operand;
        if (operand.Type == SqlTypes.Unknown && type != SqlTypes.Unknown)
        {
            if (operand is ConstantValue constant)
                return ParseLiteral(constant, type, modifier, truncates, position);

            // The value arrives with the type of its first use. A use that needs an unrelated type reads its text.
            if (WithInferredType(operand) is var typed && typed.Type != SqlTypes.Unknown && typed.Type != type)
            {
                StackGuard.Check();
                return ConvertBase(typed, type, modifier, castContext, truncates, position) ?? ConvertBase(
                    Assign(typed, SqlTypes.Text, TypeModifier.None, position), type, modifier, CastContext.Explicit, truncates, position);
            }

            if (operand is ParameterValue parameter)
            {
                plan.Parameters.SetInferredType(parameter.Index, type.Plain);
                operand = new ParameterValue(type, parameter.Index);
            }
        }

        if (operand.Type == type && (modifier < 0 || modifier == operand.Modifier)
            && (castContext != CastContext.Explicit || operand.DeclaredType == type))
            return operand;
        if (plan.Operators.FindCast(operand.Type, type) is { } defined)
        {
            if (UserOperators.ContextOf(defined) > castContext)
                return null;
            operand = plan.Operators.Cast(operand, defined, type);
            if (operand.Type == type && modifier < 0)
                return operand;
        }

        if (CastTable.TryFind(operand.Type, type, castContext, out SqlCast? cast))
        {
            if (!truncates && modifier >= 0 && operand.Type.IsString && type.IsArray)
                cast = cast with { Body = (arguments, context) => type.Format.Parse(arguments[0].Text, modifier, context) };
            return Fold(new CastValue(operand, type.Collation is null ? cast : cast with { Target = type }, modifier, truncates));
        }

        // The programs of released versions may store ARRAY[…] of a domain over an array as two dimensions.
        return castContext == CastContext.Assignment && operand is ArrayValue { Type: { ElementDomain: not null, Element: { } row } }
            && operand.Operands[0].Type == row
            ? ConvertBase(new ArrayValue(row, operand.Operands), type, modifier, castContext, truncates, position) : null;
    }

    private ConstantValue ParseLiteral(ConstantValue literal, SqlType type, int modifier, bool isExplicit, int position)
    {
        if (literal.Value.IsNull)
            return new ConstantValue(type, SqlValue.Null, modifier);
        try
        {
            if (new RowBinder(plan).TryParseOfView(literal.Value.Text, type, ForLiterals) is { } reshaped)
            {
                plan.Objects.Add(new UsedObject(type.Oid, type.Schema, type.Name, literal.Position) { LiteralType = type });
                plan.Names?.ReshapedLiterals[literal.Position] = type.Format.Format(reshaped, EvaluationContext.Default);
                return new ConstantValue(type, reshaped, modifier);
            }

            // PostgreSQL stores the oid for a literal such as 's.t'::regclass, so using a definition needs no privilege on that schema.
            bool isStored = literal.IsStored || plan is not { View: null, Parameters.Variables: null };

            // The modifier of an interval gives a number its unit. Any other is applied below, where a cast may truncate.
            int fields = (type.Element ?? type) == SqlTypes.Interval ? modifier : TypeModifier.None;
            SqlValue value = type.Format.Parse(literal.Value.Text, fields, isStored && (type.Element ?? type).Format is ObjectNameFormat
                ? ForLiterals with { SkipsPrivilegeChecks = true } : ForLiterals);
            NoteLiteral(literal, type, value);
            return new ConstantValue(type, TypeModifier.Apply(type, value, modifier, isExplicit), modifier);
        }
        catch (SqlException error)
        {
            throw error.At(position);
        }
    }

    /// <summary>
    /// Records a literal for definitions that are stored as text: the objects that it depends on, and its value if another session would
    /// parse it differently.
    /// </summary>
    private void NoteLiteral(ConstantValue literal, SqlType type, SqlValue value)
    {
        // The fields that an interval's minus sign applies to depend on IntervalStyle.
        bool isTime = Holds(type, TypeCategory.DateTime)
            || (Holds(type, TypeCategory.TimeSpan) && literal.Value.Text.Contains('-', StringComparison.Ordinal));
        if (isTime || type.IsUserDefined)
        {
            plan.Objects.Add(
                new UsedObject(type.Oid, type.Schema, type.Name, literal.Position) { LiteralType = type, Time = isTime ? value : null });
        }
        else if (type == SqlTypes.RegClass && plan.Catalog.Objects.TryGetRelation((uint)value.Integer, out RelationEntry? named)
            && plan.Catalog.HasSchema(named.Schema.Name))
        {
            plan.Objects.Add(new UsedObject(named.Oid, named.Schema.Name, named.Name, literal.Position) { LiteralType = type });
        }
        else if (type == SqlTypes.RegNamespace && plan.OnlyBinds
            && Definition.NameOf(plan.Catalog, (uint)value.Integer) is (null, var schema) && plan.Catalog.HasSchema(schema))
        {
            plan.Objects.Add(new((uint)value.Integer, SystemRelation.PgCatalog, schema, literal.Position) { LiteralType = type });
        }
        else if (type == SqlTypes.RegType && plan.Catalog.Types.Find((uint)value.Integer) is { IsUserDefined: true } other)
        {
            uint oid = other.IsArray ? other.Oid : CatalogTypes.SourceOf(other.Oid);
            plan.Objects.Add(new UsedObject(oid, other.Schema, other.Name, literal.Position) { LiteralType = type });
        }
        else if ((type == SqlTypes.RegConfig || type == SqlTypes.RegDictionary || type == SqlTypes.RegCollation
            || type == SqlTypes.RegProc || type == SqlTypes.RegProcedure) && plan.Catalog.Defined.Find((uint)value.Integer) is { } item)
        {
            plan.Objects.Add(new UsedObject(item.Oid, item.Schema, item.Name, literal.Position) { LiteralType = type });
        }
    }

    /// <summary>Whether the type is of the category, or is an array, range, domain or composite type with such a part.</summary>
    private static bool Holds(SqlType type, TypeCategory category) => type.Category == category
        || (type.IsUserDefined || type.Fields is not null ? type.Contains(part => part.Category == category)
            : (type.Element ?? type.RangeElement ?? type.MemberRange) is { } part && Holds(StackGuard.Descend(part), category));

    /// <summary>Folds a constant unless it is to be printed. The oid in <c>nextval(16390)</c> is printed as a name even then.</summary>
    /// <remarks>Folding always gives the present results, so it is left out where the former ones are wanted.</remarks>
    public BoundExpression Fold(BoundExpression expression) =>
        (plan.Written is { Folds: false } && expression.Type != SqlTypes.RegClass) || plan.Evaluation.KeepsFormerResults
            ? expression : FoldAlways(expression);

    /// <summary>
    /// Constant folding: evaluates a constant expression at plan time. If evaluation fails, the expression is kept, so that the error is
    /// raised only when a row needs the value.
    /// </summary>
    public static BoundExpression FoldAlways(BoundExpression expression)
    {
        if (expression is ConstantValue || !expression.IsConstant)
            return expression;
        try
        {
            return new ConstantValue(expression.Type, expression.Evaluate([], EvaluationRun.ForPlanning), expression.Modifier)
            {
                ChosenModifier = expression is CaseValue or CoalesceValue or NullIfValue or GreatestLeastValue
                    ? new ConstantFoldingEffects(0, 0).ModifierOf(expression) : null,
            };
        }
        catch (Exception error) when (error is SqlException or OperationCanceledException)
        {
            return expression;
        }
    }
}
