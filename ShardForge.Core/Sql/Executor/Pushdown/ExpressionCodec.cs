using System.Buffers;
using System.Runtime.CompilerServices;
using ShardForge.Replication.Protocol;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>
/// Serializes the expressions, types and values of a pushed-down scan. Parameters and columns of outer rows are sent as constants.
/// </summary>
/// <remarks><code>
/// expression   | type | modifier 4 | operands | kind 1 | payload of the kind |
/// type         oid 4, built-in or a template     value   0 for NULL, or 1 and its bytes as in a row (StoredValue)
/// function     | name | oids of its declared arguments |
/// </code></remarks>
/// <param name="target">Receives the bytes.</param>
/// <param name="filled">The type of each slot that the remote node fills, and null for the other slots.</param>
/// <param name="seed">Supplies the values of the other slots.</param>
/// <param name="run">Supplies the parameters.</param>
internal sealed class ExpressionCodec(ArrayBufferWriter<byte> target, SqlType?[] filled, SqlValue[] seed, StatementRun run)
{
    private readonly ArrayBufferWriter<byte> _value = new();

    // These numbers are part of the wire format.
    private enum Kind : byte
    {
        None = 0,
        Constant = 1,
        Place = 2,
        Call = 3,
        Cast = 4,
        And = 5,
        Or = 6,
        Not = 7,
        IsNull = 8,
        IsNotNull = 9,
        Case = 10,
        Coalesce = 11,
        Membership = 12,
    }

    /// <summary>Whether everything written so far could be serialized. If not, the bytes must be discarded.</summary>
    public bool IsSerializable { get; private set; } = true;

    private ShardWriter Writer => new(target);

    public void Write(bool flag) => Writer.Byte(flag ? (byte)1 : (byte)0);

    public void Write(SqlType type)
    {
        // The other node may have another version of ICU, so only the collations that order by bytes are sent, as the default.
        if (type.Collation is null or { IsBinary: true })
            type = type.Template ?? type.Plain;
        IsSerializable &= ReferenceEquals(FindType(type.Oid), type)
            && (type.Element ?? type).Category is not (TypeCategory.Pseudo or TypeCategory.Unknown);
        Writer.Int32((int)type.Oid);
    }

    public void Write(SqlType type, SqlValue value)
    {
        Write(!value.IsNull);
        IsSerializable &= !UnreadValue.Is(value);
        if (value.IsNull || !IsSerializable)
            return;
        _value.ResetWrittenCount();
        StoredValue.Write(_value, type, value);
        Writer.Bytes(_value.WrittenSpan);
    }

    public void Write(SqlFunction function)
    {
        function = function.Template ?? function;
        IsSerializable &= Named(function.Name).Contains(function);
        Writer.OptionalText(function.Name);
        Writer.Count(function.Arguments.Count);
        foreach (SqlType type in function.Arguments)
            Writer.Int32((int)type.Oid);
    }

    public void Write(IReadOnlyList<BoundExpression> expressions)
    {
        Writer.Count(expressions.Count);
        foreach (BoundExpression expression in expressions)
            Write(expression);
    }

    public void Write(BoundExpression expression)
    {
        Kind kind = KindOf(expression);
        IsSerializable &= kind != Kind.None && RuntimeHelpers.TryEnsureSufficientExecutionStack();
        if (!IsSerializable)
            return;
        Write(expression.Type);
        Writer.Int32(expression.Modifier);
        Write(kind == Kind.Constant ? [] : expression.Operands);
        Writer.Byte((byte)kind);
        if (kind == Kind.Constant)
            Write(expression.Type, expression.Evaluate(seed, run));
        else if (expression is SlotValue place)
            Writer.Int32(place.Slot);
        else if (expression is FunctionValue call)
            Write(call.Function);
        else if (expression is ArrayComparisonValue membership)
            Write(membership.Comparison);
    }

    private Kind KindOf(BoundExpression expression) => expression switch
    {
        SlotValue place when filled[place.Slot] is not null => Kind.Place,
        SlotValue or ConstantValue or ParameterValue or CastValue { IsVectorOfParameter: true } => Kind.Constant,
        FunctionValue call when call.Type == SqlTypes.TsQuery && PureExpressions.NeedsSettings(call)
            && call.Operands.All(each => KindOf(each) == Kind.Constant) => Kind.Constant,
        _ when PureExpressions.NeedsSettings(expression) => Kind.None,
        FunctionValue { Resolved.CollatedBody: not null } => Kind.None,
        FunctionValue call when !call.Function.Arguments.Any(static type => type.IsPseudo) => Kind.Call,
        CastValue { Modifier: < 0 } cast when cast.Cast.Source == cast.Operand.Type => Kind.Cast,
        LogicValue logic => logic.IsAnd ? Kind.And : Kind.Or,
        NotValue => Kind.Not,
        NullTestValue test => test.IsNegated ? Kind.IsNotNull : Kind.IsNull,
        CaseValue => Kind.Case,
        CoalesceValue => Kind.Coalesce,
        ArrayComparisonValue { IsMembership: true } any when !any.Comparison.Arguments[0].IsPseudo => Kind.Membership,
        _ => Kind.None,
    };

    // ---- deserialization

    public static SqlType ReadType(ref ShardReader reader) => FindType((uint)reader.Int32()) ?? throw Unknown("type");

    private static SqlType? FindType(uint oid) => SqlTypes.TryGet(oid, out SqlType? type) ? type : BuiltInExtensions.FindType(oid);

    public static SqlValue ReadValue(ref ShardReader reader, SqlType type) =>
        reader.Boolean() ? StoredValue.Read(reader.Span(), type) : SqlValue.Null;

    public static SqlFunction ReadFunction(ref ShardReader reader)
    {
        string name = reader.OptionalText() ?? "";
        uint[] oids = new uint[reader.Count(elementBytesMin: sizeof(int))];
        for (int i = 0; i < oids.Length; i++)
            oids[i] = (uint)reader.Int32();
        return Named(name).FirstOrDefault(function => function.Arguments.Select(static type => type.Oid).SequenceEqual(oids))
            ?? throw Unknown("function");
    }

    public static BoundExpression[] ReadAll(ref ShardReader reader)
    {
        BoundExpression[] expressions = new BoundExpression[reader.Count(elementBytesMin: 1)];
        for (int i = 0; i < expressions.Length; i++)
            expressions[i] = Read(ref reader);
        return expressions;
    }

    public static BoundExpression Read(ref ShardReader reader)
    {
        RuntimeHelpers.EnsureSufficientExecutionStack();
        (SqlType type, int modifier, BoundExpression[] operands) = (ReadType(ref reader), reader.Int32(), ReadAll(ref reader));
        Kind kind = (Kind)reader.Byte();
        return (kind, operands) switch
        {
            (Kind.Constant, []) => new ConstantValue(type, ReadValue(ref reader, type), modifier),
            (Kind.Place, []) => new SlotValue(type, modifier, reader.NotNegative()),
            (Kind.Call, _) =>
                new FunctionValue(new(ReadFunction(ref reader), [.. operands.Select(static each => each.Type)], type), operands),
            (Kind.Cast, [var value]) when CastTable.TryFind(value.Type, type, CastContext.Explicit, out SqlCast? cast) =>
                new CastValue(value, cast, modifier, isExplicit: true),
            (Kind.And or Kind.Or, _) => new LogicValue(kind == Kind.And, operands),
            (Kind.Not, [var value]) => new NotValue(value),
            (Kind.IsNull or Kind.IsNotNull, [var value]) => new NullTestValue(value, kind == Kind.IsNotNull),
            (Kind.Case, [_, ..]) => new CaseValue(type, modifier, operands),
            (Kind.Coalesce, _) => new CoalesceValue(type, modifier, operands),
            (Kind.Membership, [var value, var array]) when ReadFunction(ref reader) is var equality =>
                new ArrayComparisonValue(value, array, new(equality, equality.Arguments, type), isAll: false),
            _ => throw Unknown("expression"),
        };
    }

    private static IEnumerable<SqlFunction> Named(string name) =>
        BuiltInExtensions.All.Select(static each => each.Functions).Prepend(FunctionCatalog.BuiltIn)
            .SelectMany(table => table.GetFunctions(name).Concat(table.GetOperators(name)));

    private static InvalidDataException Unknown(string what) => new($"A pushed-down scan uses an unknown {what}.");
}
