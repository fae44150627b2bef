using System.Buffers;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan.Expressions;

/// <summary>An expression whose names and types are settled: gives a value for a row. Immutable, so that many statements run it at
/// once.</summary>
/// <remarks><paramref name="modifier"/>: of the type, as far as it is known; clients are told.</remarks>
internal abstract class BoundExpression(SqlType type, int modifier = TypeModifier.None)
{
    // The runtime's stack check leaves room for far more levels than a tree of this size has.
    private const int SmallSizeMax = 64;

    private int _size;
    private bool _isSmall;

    /// <summary>Never a domain: see <see cref="DeclaredType"/>.</summary>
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

    /// <summary>The number of nodes that a walk over it visits, saturated. An operand that is shared counts each time.</summary>
    public int Size => _size > 0 ? _size : _size = Measure();

    /// <summary>The operands, unchecked.</summary>
    protected virtual IReadOnlyList<BoundExpression> Children => [];

    /// <summary>The same work for equal operands, row by row: not so for what looks at the clock or at a row.</summary>
    public virtual bool IsConstant => Operands.Count > 0 && AreConstant(Operands);

    public abstract SqlValue Evaluate(SqlValue[] row, StatementRun run);

    public static SqlValue[] EvaluateAll(BoundExpression[] expressions, SqlValue[] row, StatementRun run)
    {
        SqlValue[] values = new SqlValue[expressions.Length];
        for (int i = 0; i < values.Length; i++)
            values[i] = expressions[i].Evaluate(row, run);
        return values;
    }

    /// <summary>Whether both give the same value for every row. GROUP BY asks.</summary>
    /// <remarks><paramref name="slotInOther"/>: for expressions over two kinds of row, where a slot of this one is there.</remarks>
    public bool Matches(BoundExpression other, Func<int, int> slotInOther) => this is SlotValue slot
        ? other is SlotValue theirs && slotInOther(slot.Slot) == theirs.Slot
        : GetType() == other.GetType() && Type == other.Type && Operands.Count == other.Operands.Count && HasSameData(other)
            && Operands.Zip(other.Operands).All(pair => pair.First.Matches(pair.Second, slotInOther));

    /// <summary>The same for expressions over one row.</summary>
    public virtual bool Matches(BoundExpression other)
    {
        if (GetType() != other.GetType() || Type != other.Type || Operands.Count != other.Operands.Count || !HasSameData(other))
            return false;
        for (int i = 0; i < Operands.Count; i++)
        {
            if (!Operands[i].Matches(other.Operands[i]))
                return false;
        }

        return true;
    }

    /// <summary>Of everything but the operands; <paramref name="other"/> is of the same class.</summary>
    protected virtual bool HasSameData(BoundExpression other) => true;

    /// <summary>Comes first in an <see cref="Evaluate"/> that reaches its operands without <see cref="Operands"/>.</summary>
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

    /// <summary>Of a string in the statement's text.</summary>
    public int Position { get; init; }

    /// <summary>Of the branch that it was computed from, see <see cref="ConstantChoices"/>; null: there was no choice.</summary>
    public int? ChosenModifier { get; init; }

    public override bool IsConstant => true;

    public override SqlValue Evaluate(SqlValue[] row, StatementRun run) => Value;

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

/// <summary><paramref name="index"/>: from 0.</summary>
internal sealed class ParameterValue(SqlType type, int index) : BoundExpression(type)
{
    public int Index { get; } = index;

    public override SqlValue Evaluate(SqlValue[] row, StatementRun run) => run.Parameters[Index];

    protected override bool HasSameData(BoundExpression other) => ((ParameterValue)other).Index == Index;
}

/// <summary>A place of the row: a column of a table, or what another step of the plan put there.</summary>
internal sealed class SlotValue(SqlType type, int modifier, int slot) : BoundExpression(type, modifier)
{
    public int Slot { get; } = slot;

    /// <summary>For messages: <c>t.a</c>; null: no column of a table.</summary>
    public string? ColumnName { get; init; }

    public ColumnOrigin Origin { get; init; }

    /// <summary>Null: it is no column of an inner query.</summary>
    public InnerColumn? Definition { get; init; }

    /// <summary>The subquery whose result the slot holds, or null.</summary>
    public WrittenSubquery? Subquery { get; init; }

    /// <summary>In the statement's text.</summary>
    public int Position { get; init; }

    public override SqlValue Evaluate(SqlValue[] row, StatementRun run) => row[Slot];

    protected override bool HasSameData(BoundExpression other) => (SlotValue)other is var theirs
        && (theirs.Slot == Slot || (Subquery is not null && theirs.Subquery is not null && Subquery.Matches(theirs.Subquery)));
}
