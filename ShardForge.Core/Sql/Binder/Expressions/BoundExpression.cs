using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// An expression with resolved names and types, which computes a value from a row. It is immutable, so statements can evaluate it
/// concurrently.
/// </summary>
/// <remarks><paramref name="modifier"/> is the type modifier (typmod), if known. It is reported to clients.</remarks>
internal abstract class BoundExpression(SqlType type, int modifier = TypeModifier.None)
{
    // A tree of at most this size is too shallow to exhaust the margin that the runtime's stack check guarantees.
    private const int SmallSizeMax = 64;

    private int _size;
    private bool _isSmall;

    /// <summary>The base type, which is never a domain. <see cref="DeclaredType"/> keeps the domain.</summary>
    public SqlType Type { get; } = type.Base;

    public SqlType DeclaredType { get; } = type;

    public int Modifier { get; } = type.ModifierOr(modifier);

    /// <summary>Reading this checks the stack and looks for a cancellation, so every recursion over operands is guarded.</summary>
    public IReadOnlyList<BoundExpression> Operands
    {
        get
        {
            CheckStack();
            return Children;
        }
    }

    /// <summary>The number of nodes in the tree, capped at the largest int. A shared operand counts each time it occurs.</summary>
    public int Size => _size > 0 ? _size : _size = Measure();

    /// <summary>The operands, without the stack check.</summary>
    protected virtual IReadOnlyList<BoundExpression> Children => [];

    /// <summary>
    /// Whether the expression has the same value for every row and execution, so that it can be folded. False if it reads the row or the
    /// clock.
    /// </summary>
    public virtual bool IsConstant => Operands.Count > 0 && AreConstant(Operands);

    public abstract SqlValue Evaluate(SqlValue[] row, EvaluationRun run);

    public static SqlValue[] EvaluateAll(BoundExpression[] expressions, SqlValue[] row, EvaluationRun run)
    {
        SqlValue[] values = new SqlValue[expressions.Length];
        for (int i = 0; i < values.Length; i++)
            values[i] = expressions[i].Evaluate(row, run);
        return values;
    }

    /// <summary>Returns whether two expressions over different row layouts are structurally equal.</summary>
    /// <remarks><paramref name="slotInOther"/> maps a slot of this expression to the corresponding slot of the other expression.</remarks>
    public bool Matches(BoundExpression other, Func<int, int> slotInOther) => this is SlotValue slot
        ? other is SlotValue theirs && slotInOther(slot.Slot) == theirs.Slot
        : GetType() == other.GetType() && HasSameType(other) && Operands.Count == other.Operands.Count && HasSameData(other)
            && Operands.Zip(other.Operands).All(pair => pair.First.InDomain.Matches(pair.Second.InDomain, slotInOther));

    // A dump has lower((email)::text) for a column of a domain over text, where a statement says lower(email).
    private BoundExpression InDomain => this is CastValue { KeepsValue: true, Operand: { DeclaredType.Parent: not null } operand }
        && HasSameType(operand) ? operand : this;

    /// <summary>
    /// Returns whether two expressions over the same row are structurally equal, and so give the same value unless they are volatile.
    /// GROUP BY matches expressions this way.
    /// </summary>
    public virtual bool Matches(BoundExpression other)
    {
        if (other == this)
            return true;
        if (GetType() != other.GetType() || !HasSameType(other) || Operands.Count != other.Operands.Count || !HasSameData(other))
            return false;
        for (int i = 0; i < Operands.Count; i++)
        {
            if (!Operands[i].InDomain.Matches(other.Operands[i].InDomain))
                return false;
        }

        return true;
    }

    private bool HasSameType(BoundExpression other) => Type == other.Type && Type.Collation == other.Type.Collation;

    /// <summary>Compares everything except the operands. <paramref name="other"/> is of the same class.</summary>
    protected virtual bool HasSameData(BoundExpression other) => true;

    /// <summary>
    /// Guards against stack overflow. An <see cref="Evaluate"/> that does not go through <see cref="Operands"/> must call this first.
    /// </summary>
    protected void CheckStack()
    {
        if (!_isSmall && !(_isSmall = Size <= SmallSizeMax))
            StackGuard.Check();
    }

    private int Measure()
    {
        IReadOnlyList<BoundExpression> operands = StackGuard.Descend(Children);
        long size = 1;
        for (int i = 0; i < operands.Count; i++)
            size += operands[i].Size;
        return (int)Math.Min(size, int.MaxValue);
    }

    private static bool AreConstant(IReadOnlyList<BoundExpression> operands)
    {
        for (int i = 0; i < operands.Count; i++)
        {
            if (!operands[i].IsConstant)
                return false;
        }

        return true;
    }
}

internal sealed class ConstantValue(SqlType type, SqlValue value, int modifier = TypeModifier.None) : BoundExpression(type, modifier)
{
    public SqlValue Value { get; } = value;

    /// <summary>The position of a string literal in the statement's text, for error messages.</summary>
    public int Position { get; init; }

    /// <summary>Whether this is a string literal of an expression that the catalog stores.</summary>
    public bool IsStored { get; init; }

    /// <summary>
    /// The type modifier of the branch that this constant was folded from (see <see cref="ConstantFoldingEffects"/>), or null if it was not
    /// folded from a conditional expression.
    /// </summary>
    public int? ChosenModifier { get; init; }

    public override bool IsConstant => true;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run) => Value;

    /// <summary>Compares binary forms, not sort order: <c>'1 month'</c> equals <c>'30 days'</c> and 1.0 equals 1.00, yet an expression
    /// gives different results with each.</summary>
    protected override bool HasSameData(BoundExpression other)
    {
        ConstantValue theirs = (ConstantValue)other;
        return Value.IsIdentical(theirs.Value) || (!Value.IsNull && !theirs.Value.IsNull && Binary.AsSpan().SequenceEqual(theirs.Binary));
    }

    private byte[] Binary => field ??= Encode();

    private byte[] Encode()
    {
        ArrayBufferWriter<byte> bytes = new();
        Type.Format.Write(Value, bytes);
        return bytes.WrittenSpan.ToArray();
    }
}

/// <summary>A statement parameter. <paramref name="index"/> is zero-based, so <c>$1</c> has index 0.</summary>
internal sealed class ParameterValue(SqlType type, int index) : BoundExpression(type)
{
    public int Index { get; } = index;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run) => run.Parameters[Index];

    protected override bool HasSameData(BoundExpression other) => ((ParameterValue)other).Index == Index;
}

/// <summary>Reads a slot of the row, which holds a table column or a value that another plan operator computed.</summary>
internal sealed class SlotValue(SqlType type, int modifier, int slot) : BoundExpression(type, modifier)
{
    public int Slot { get; } = slot;

    /// <summary>The qualified name for messages, such as <c>t.a</c>, or null if the slot is not a table column.</summary>
    public string? ColumnName { get; init; }

    public ColumnOrigin Origin { get; init; }

    /// <summary>The table whose <c>xmin</c> the slot holds, perhaps in another type, or null.</summary>
    public Table? MarkedTable { get; init; }

    /// <summary>The defining expression if the slot is an output column of a subquery in FROM, and null otherwise.</summary>
    public SubqueryColumn? Definition { get; init; }

    /// <summary>The column of a subquery in FROM that the outer query has computed into this slot, or null.</summary>
    public SlotValue? Merged { get; init; }

    /// <summary>The subquery whose result the slot holds, or null.</summary>
    public WrittenSubquery? Subquery { get; init; }

    /// <summary>The position of the reference in the statement's text.</summary>
    public int Position { get; init; }

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run) => row[Slot];

    protected override bool HasSameData(BoundExpression other) => (SlotValue)other is var theirs
        && ((theirs.Merged ?? theirs).Slot == (Merged ?? this).Slot
            || (Subquery is not null && theirs.Subquery is not null && Subquery.Matches(theirs.Subquery)));
}
