using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>A <c>tsquery</c> value. Immutable. The empty query has no root, and matches nothing.</summary>
internal sealed class TsQuery(TsNode? root)
{
    public const int DistanceMax = TsVector.PositionMax + 1;

    public TsNode? Root => root;

    /// <summary>The operands from right to left, which is the order in which PostgreSQL stores them.</summary>
    public TsOperand[] Operands => field ??= [.. Walk().OfType<TsOperand>()];

    /// <summary>One operand for each lexeme, in the order of the lexemes.</summary>
    public TsOperand[] DistinctOperands =>
        field ??= [.. Operands.DistinctBy(static each => Texts.FromUtf8(each.Lexeme), StringComparer.Ordinal)
        .Order(Comparer<TsOperand>.Create(static (left, right) => left.Lexeme.AsSpan().SequenceCompareTo(right.Lexeme)))];

    public static TsQuery Of(SqlValue value) => (TsQuery)value.Reference!;

    public static SqlValue ToValue(TsNode? root) => new(0, new TsQuery(root));

    /// <summary>Lists the nodes in prefix order, with the right side of an operator before its left side.</summary>
    public IEnumerable<TsNode> Walk()
    {
        for (Stack<TsNode> open = new(root is null ? [] : [root]); open.TryPop(out TsNode? node);)
        {
            Interrupts.Spend(16);
            yield return node;
            if (node is TsNot not)
                open.Push(not.Operand);
            if (node is not TsBinary binary)
                continue;
            open.Push(binary.Left);
            open.Push(binary.Right);
        }
    }
}

/// <summary>The values are those of the wire format, in which 1 stands for NOT.</summary>
internal enum TsOperator
{
    And = 2,
    Or = 3,
    Phrase = 4,
}

internal abstract record TsNode
{
    // Operators share their operands, so repeating q && q takes no memory, but doubles the work of reading the query.
    private const int SizeMax = 1 << 21, LexemeBytesMax = 1 << 24;

    // A tree of at most this size is too shallow to exhaust the margin that the runtime's stack check guarantees.
    private const int SmallSizeMax = 32;

    protected TsNode(int size, int operandCount, int lexemeBytes) =>
        (Size, OperandCount, LexemeBytes) = (CheckSize(size), operandCount, lexemeBytes <= LexemeBytesMax ? lexemeBytes : throw TooLarge());

    /// <summary>The number of nodes in the tree.</summary>
    public int Size { get; }

    public int OperandCount { get; }

    public int LexemeBytes { get; }

    /// <exception cref="SqlException">54000: no query may have this many nodes.</exception>
    public static int CheckSize(long size) => size <= SizeMax ? (int)size : throw TooLarge();

    private static SqlException TooLarge() => new(SqlState.LimitExceeded, "tsquery is too large");

    /// <summary>Guards a recursion that is about to descend into this node.</summary>
    public void CheckStack()
    {
        if (Size > SmallSizeMax)
            StackGuard.Check();
    }
}

/// <summary>A lexeme to look for. <paramref name="Weights"/> is a set of <see cref="TsWeights"/>.</summary>
internal sealed record TsOperand(byte[] Lexeme, byte Weights, bool IsPrefix) : TsNode(1, 1, Lexeme.Length)
{
}

internal sealed record TsNot(TsNode Operand) : TsNode(Operand.Size + 1, Operand.OperandCount, Operand.LexemeBytes);

/// <summary><paramref name="Distance"/> is the N of <c>&lt;N&gt;</c>, and 0 for the other operators.</summary>
internal sealed record TsBinary(TsOperator Operator, TsNode Left, TsNode Right, int Distance = 0)
    : TsNode(Left.Size + Right.Size + 1, Left.OperandCount + Right.OperandCount, Left.LexemeBytes + Right.LexemeBytes)
{
    /// <summary>Joins two trees, of which either may be missing.</summary>
    public static TsNode? Join(TsOperator kind, TsNode? left, TsNode? right, int distance = 0) =>
        left is null || right is null ? left ?? right : new TsBinary(kind, left, right, distance);
}
