using System.Text;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>Returns the stored bytes of its first argument that a call needs. No argument is NULL.</summary>
/// <exception cref="Syntax.SqlException">The call fails for these arguments, whatever the bytes are.</exception>
internal delegate (int First, int End) NeededBytes(ReadOnlySpan<SqlValue> arguments, int storedBytes);

/// <summary>A function such as <c>substring</c>, which needs only a range of its first argument if that is a large value.</summary>
/// <remarks>The executor finds this object as the target of the function's body, and reads that range before the call.</remarks>
internal sealed class PartialRead
{
    private const int CharacterBytesMax = 4;

    private readonly NeededBytes _needs;
    private readonly FunctionBody _body;

    private PartialRead(NeededBytes needs, FunctionBody body) => (_needs, _body) = (needs, body);

    public delegate SqlValue BytesBody(ReadOnlySpan<byte> part, ReadOnlySpan<SqlValue> arguments);

    public delegate SqlValue TextBody(string text, ReadOnlySpan<SqlValue> arguments);

    /// <summary>Creates a function that needs only <see cref="ILargeValue.StoredBytes"/>.</summary>
    public static FunctionBody OfSize(FunctionBody body) => new PartialRead(static (_, _) => (0, 0), body).Call;

    /// <summary>Creates a function of a range of a <c>bytea</c>.</summary>
    public static FunctionBody OfBytes(NeededBytes needs, BytesBody body) => new PartialRead(needs, (arguments, _) =>
    {
        ILargeValue? large = arguments[0].Reference as ILargeValue;
        (int first, int end) = needs(arguments, large?.StoredBytes ?? arguments[0].Bytes.Length);
        return body(large is null ? arguments[0].Bytes.AsSpan(first..end) : large.Slice(first, end), arguments);
    }).Call;

    /// <summary>Creates a function whose result for a text is that for its <see cref="Head"/> or <see cref="Tail"/>.</summary>
    /// <remarks>A character that the range cuts lies beyond those that the function needs.</remarks>
    public static FunctionBody OfText(NeededBytes needs, TextBody body) => new PartialRead(needs, (arguments, _) =>
    {
        if (arguments[0].Reference is string text)
            return body(text, arguments);
        ILargeValue large = (ILargeValue)arguments[0].Reference!;
        (int first, int end) = needs(arguments, large.StoredBytes);
        return body(Encoding.UTF8.GetString(large.Slice(first, end)), arguments);
    }).Call;

    /// <summary>Returns a range that has the first characters of a text. A negative count stands for all.</summary>
    public static (int First, int End) Head(long characters, int storedBytes) =>
        (0, characters < 0 ? storedBytes : (int)Math.Min(characters * CharacterBytesMax, storedBytes));

    /// <summary>Returns a range that has the last characters of a text. A negative count stands for all.</summary>
    public static (int First, int End) Tail(long characters, int storedBytes) =>
        (storedBytes - Head(characters, storedBytes).End, storedBytes);

    /// <inheritdoc cref="NeededBytes"/>
    public (int First, int End) RangeOf(ReadOnlySpan<SqlValue> arguments) =>
        _needs(arguments, ((ILargeValue)arguments[0].Reference!).StoredBytes);

    private SqlValue Call(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) => _body(arguments, context);
}
