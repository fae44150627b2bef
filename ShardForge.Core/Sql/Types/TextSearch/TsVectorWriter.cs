using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>Writes a <see cref="TsVector"/> from lexemes that come in ascending order. It can be reused without allocating.</summary>
internal sealed class TsVectorWriter
{
    /// <summary>PostgreSQL's limit, which applies here too, so that every value can be restored there.</summary>
    private const int PostgresBytesMax = (1 << 20) - 1;

    private readonly ArrayBufferWriter<byte> _entries = new();
    private readonly ArrayBufferWriter<byte> _whole = new();
    private readonly List<int> _starts = [];
    private int _last;
    private int _positions;

    /// <summary>Adds a lexeme with its encoded positions, after which <see cref="AddPosition"/> must not be called for it.</summary>
    public void Add(ReadOnlySpan<byte> lexeme, ReadOnlySpan<byte> positionBytes)
    {
        _starts.Add(_entries.WrittenCount);
        int length = lexeme.Length + 1 + positionBytes.Length;
        Span<byte> entry = _entries.GetSpan(length);
        lexeme.CopyTo(entry);
        entry[lexeme.Length] = 0;
        positionBytes.CopyTo(entry[(lexeme.Length + 1)..]);
        _entries.Advance(length);
        (_last, _positions) = (0, 0);
    }

    /// <summary>Adds a position to the last lexeme, unless it repeats the previous one or the lexeme is full.</summary>
    public void AddPosition(int position, int weight, int positionsMax = TsVector.PositionsMax)
    {
        position = Math.Min(position, TsVector.PositionMax);
        if (_positions >= positionsMax || (_positions > 0 && position == _last))
            return;
        _entries.Advance(Varint.Write(_entries.GetSpan(Varint.Bytes32Max), (uint)(((position - _last) << 2) | weight)));
        (_last, _positions) = (position, _positions + 1);
    }

    /// <summary>Returns the vector, which is valid until the writer is used again.</summary>
    /// <exception cref="SqlException">54000: the vector is too large.</exception>
    public ReadOnlySpan<byte> Finish()
    {
        bool isWide = _entries.WrittenCount > ushort.MaxValue;
        int width = isWide ? sizeof(int) : sizeof(ushort);
        _whole.ResetWrittenCount();
        _whole.Advance(Varint.Write(_whole.GetSpan(Varint.Bytes32Max), (uint)((_starts.Count << 1) | (isWide ? 1 : 0))));
        Span<byte> ends = _whole.GetSpan((_starts.Count * width) + sizeof(int));
        for (int i = 1; i <= _starts.Count; i++)
            BinaryPrimitives.WriteInt32LittleEndian(ends[((i - 1) * width)..], i < _starts.Count ? _starts[i] : _entries.WrittenCount);
        _whole.Advance(_starts.Count * width);
        _whole.Write(_entries.WrittenSpan);
        if (isWide && new TsVector(_whole.WrittenSpan).MeasureAsPostgres() is > PostgresBytesMax and int size)
            throw TooLong(size);
        return _whole.WrittenSpan;
    }

    public SqlValue ToValue() => SqlValue.From(Finish().ToArray());

    public void Reset()
    {
        _entries.ResetWrittenCount();
        _starts.Clear();
    }

    public static SqlException TooLong(int bytes) =>
        new(SqlState.LimitExceeded, $"string is too long for tsvector ({bytes} bytes, max {PostgresBytesMax} bytes)");
}
