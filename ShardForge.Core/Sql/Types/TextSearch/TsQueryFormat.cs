using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>The formats of <c>tsquery</c>. The wire format is also the stored one.</summary>
/// <remarks><code>
/// query      count of nodes 4 | nodes in the order of TsQuery.Walk
/// operand    01 | weights | is prefix | UTF-8 | 00
/// operator   02 | 01 for NOT, or a TsOperator | distance 2, for a phrase
/// </code></remarks>
internal sealed class TsQueryFormat : TypeFormat, IKeyedFormat
{
    /// <summary>The code of NOT among those of <see cref="TsOperator"/>.</summary>
    public const byte Not = 1;

    private const byte OperandTag = 1;
    private const byte OperatorTag = 2;
    private const int NotPrecedence = 4;

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        TsNode? root = new TsQueryParser(text,
            static (word, weights, isPrefix) => new TsOperand(Texts.ToUtf8(LexemeText.CheckLength(word)), weights, isPrefix)).Parse();
        if (root is null)
            context.Host?.NoticeOnce(SqlState.Success, $"text-search query doesn't contain lexemes: \"{text}\"");
        return TsQuery.ToValue(root);
    }

    public override string Format(SqlValue value, EvaluationContext context) => ToText(TsQuery.Of(value).Root);

    public static string ToText(TsNode? root)
    {
        StringBuilder text = new();
        if (root is not null)
            Print(text, root, outer: 0);
        return text.ToString();
    }

    private static void Print(StringBuilder text, TsNode node, int outer)
    {
        node.CheckStack();
        if (node is TsOperand operand)
        {
            LexemeText.Write(text, operand.Lexeme);
            text.Append(operand.IsPrefix ? ":*" : operand.Weights != 0 ? ":" : "");
            for (int weight = 3; weight >= 0; weight--)
                text.Append(TsWeights.LetterOf(weight), (operand.Weights >> weight) & 1);
        }
        else if (node is TsBinary binary)
        {
            (int own, string symbol) = binary.Operator switch
            {
                TsOperator.Or => (1, " | "),
                TsOperator.And => (2, " & "),
                _ => (3, binary.Distance == 1 ? " <-> " : FormattableString.Invariant($" <{binary.Distance}> ")),
            };
            Print(text.Append(own < outer ? "( " : ""), binary.Left, own);

            // A phrase is not associative, so one on the right keeps its parentheses.
            Print(text.Append(symbol), binary.Right, binary.Operator == TsOperator.Phrase ? NotPrecedence : own);
            text.Append(own < outer ? " )" : "");
        }
        else
        {
            Print(text.Append('!'), ((TsNot)node).Operand, NotPrecedence);
        }
    }

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        TsQuery query = TsQuery.Of(value);
        output.WriteInt32(query.Root?.Size ?? 0);
        foreach (TsNode node in query.Walk())
        {
            if (node is TsOperand operand)
            {
                output.Write([OperandTag, operand.Weights, (byte)(operand.IsPrefix ? 1 : 0)]);
                output.WriteTerminated(operand.Lexeme);
                continue;
            }

            output.Write([OperatorTag, CodeOf(node)]);
            if (node is TsBinary { Operator: TsOperator.Phrase } phrase)
                output.WriteInt16(phrase.Distance);
        }
    }

    /// <summary>Returns the code of an operator, or 0 for an operand.</summary>
    public static byte CodeOf(TsNode node) => node is TsBinary binary ? (byte)binary.Operator : node is TsNot ? Not : (byte)0;

    // This does not recurse, because a stored query must be readable on a thread with any stack.
    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        Stack<(TsOperand? Operand, byte Code, int Distance)> nodes = [];
        for (int left = TsNode.CheckSize((uint)BinaryFields.ReadInt32(ref bytes)); left > 0; left--)
            nodes.Push(ReadNode(ref bytes));
        Stack<TsNode> trees = [];
        foreach ((TsOperand? operand, byte code, int distance) in nodes)
        {
            TsNode last = operand ?? Pop();
            trees.Push(operand is not null ? last : code == Not ? new TsNot(last) : new TsBinary((TsOperator)code, Pop(), last, distance));
        }

        return bytes.IsEmpty && trees.Count <= 1 ? TsQuery.ToValue(trees.FirstOrDefault()) : throw Malformed();

        TsNode Pop() => trees.TryPop(out TsNode? tree) ? tree : throw Malformed();
    }

    private static (TsOperand? Operand, byte Code, int Distance) ReadNode(ref ReadOnlySpan<byte> bytes)
    {
        ReadOnlySpan<byte> head = BinaryFields.Take(ref bytes, 2);
        if (head is [OperatorTag, >= Not and <= (byte)TsOperator.Phrase])
            return (null, head[1], head[1] == (byte)TsOperator.Phrase ? BinaryFields.ReadUInt16(ref bytes) : 0);
        bool isPrefix = head is [OperandTag, <= 0xF] ? BinaryFields.Take(ref bytes, 1)[0] != 0 : throw Malformed();

        // The text form has no empty or overlong lexeme, so a dump with one could not be restored.
        string lexeme = LexemeText.CheckLength(BinaryFields.ReadTerminated(ref bytes));
        return (new TsOperand(lexeme.Length > 0 ? Texts.ToUtf8(lexeme) : throw Malformed(), head[1], isPrefix), 0, 0);
    }

    private static SqlException Malformed() => InvalidBinary("malformed tsquery");

    public override int Compare(SqlValue left, SqlValue right) => KeyOf(left).AsSpan().SequenceCompareTo(KeyOf(right));

    public override int Hash(SqlValue value) => ByteOrder.Instance.GetHashCode(KeyOf(value));

    /// <summary>Orders as PostgreSQL does, which compares sizes first, and ignores weights and prefix marks.</summary>
    public byte[] KeyOf(SqlValue value)
    {
        TsQuery query = TsQuery.Of(value);
        ArrayBufferWriter<byte> key = new();
        key.WriteInt32(query.Root?.Size ?? 0);
        key.WriteInt32(query.Root is null ? 0 : query.Root.LexemeBytes + query.Root.OperandCount);
        if (query.Root is { } root)
            AppendKey(key, root);
        return key.WrittenSpan.ToArray();
    }

    private static void AppendKey(ArrayBufferWriter<byte> key, TsNode node)
    {
        node.CheckStack();
        key.Write([(byte)~CodeOf(node)]);
        if (node is TsBinary binary)
        {
            AppendKey(key, binary.Right);
            AppendKey(key, binary.Left);
            key.WriteInt16(~binary.Distance);
        }
        else if (node is TsOperand operand)
        {
            key.WriteInt32(ChecksumOf(operand.Lexeme) ^ int.MaxValue);
            key.WriteTerminated(operand.Lexeme);
        }
        else
        {
            AppendKey(key, ((TsNot)node).Operand);
        }
    }

    /// <summary>
    /// Returns the checksum by which PostgreSQL orders lexemes, highest first. It is no standard CRC: it has the table of the reflected
    /// CRC-32, but shifts to the left.
    /// </summary>
    public static int ChecksumOf(ReadOnlySpan<byte> lexeme)
    {
        uint sum = uint.MaxValue;
        foreach (byte each in lexeme)
        {
            uint entry = (sum >> 24) ^ each;
            for (int bit = 0; bit < 8; bit++)
                entry = (entry >> 1) ^ ((entry & 1) * 0xEDB8_8320);
            sum = entry ^ (sum << 8);
        }

        return (int)~sum;
    }
}
