using System.Buffers;
using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>Collects the tokens of one row, each with the value of its entry. It is reused from row to row.</summary>
internal sealed class TokenList
{
    private const int KeptBytesMax = 64 * 1024;

    private readonly ByteList _tokens = new(), _values = new();
    private List<int> _order = [];
    private bool _isAscending = true;

    /// <summary>The column to which the next tokens belong.</summary>
    public TokenColumn Column { get; set; } = null!;

    /// <summary>A buffer in which a tokenizer may build a token.</summary>
    public ArrayBufferWriter<byte> Scratch { get; private set; } = new();

    public void Add(ReadOnlySpan<byte> token, ReadOnlySpan<byte> value = default)
    {
        Interrupts.Spend(16);
        Column.Write(_tokens, token);
        int number = _tokens.EndItem();
        _values.Add(value);
        _order.Add(number);
        _isAscending = _isAscending && (number == 0 || _tokens[number - 1].SequenceCompareTo(_tokens[number]) < 0);
    }

    /// <summary>Returns the numbers of the distinct tokens, in key order. Of equal tokens, the first is kept.</summary>
    public ReadOnlySpan<int> Sort()
    {
        Span<int> order = CollectionsMarshal.AsSpan(_order);
        if (_isAscending)
            return order;
        order.Sort((x, y) => _tokens[x].SequenceCompareTo(_tokens[y]) is not 0 and int first ? first : x - y);
        int count = 1;
        foreach (int number in order[1..])
        {
            if (!_tokens[number].SequenceEqual(_tokens[order[count - 1]]))
                order[count++] = number;
        }

        return order[..count];
    }

    public ReadOnlySpan<byte> TokenAt(int number) => _tokens[number];

    public ReadOnlySpan<byte> ValueAt(int number) => _values[number];

    public void Clear()
    {
        if (_tokens.Bytes + Scratch.Capacity > KeptBytesMax)
            (_order, Scratch) = ([], new());
        _tokens.Clear(KeptBytesMax);
        _values.Clear(KeptBytesMax);
        _order.Clear();
        _isAscending = true;
    }
}
