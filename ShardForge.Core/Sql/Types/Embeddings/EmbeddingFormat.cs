using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using System.Numerics.Tensors;
using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types.Embeddings;

/// <summary>The formats of <c>vector</c> and <c>halfvec</c>, such as <c>[1,2.5,-3]</c>.</summary>
/// <remarks>
/// A <c>SqlValue</c> of either type holds the bytes of finite single-precision numbers. Those of a <c>halfvec</c> are rounded to half
/// precision. The binary form, which rows store too, is <code>| dimensions 2 | zero 2 | 4 or 2 for each number |</code>
/// </remarks>
internal sealed class EmbeddingFormat(string name, bool isHalf) : TypeFormat, IKeyedFormat
{
    public const int DimensionsMax = 16_000;

    private const int HeaderBytes = 4;
    private const string Spaces = " \t\n\r\v\f";

    private static readonly SearchValues<char> s_numberEnds = SearchValues.Create(Spaces + ",]");

    public string Name => name;

    public bool IsHalf => isHalf;

    private int NumberBytes => isHalf ? 2 : 4;

    public static ReadOnlySpan<float> NumbersOf(SqlValue value) => MemoryMarshal.Cast<byte, float>(value.Bytes.AsSpan());

    /// <summary>Creates a value whose numbers the caller fills in, and then rounds and checks.</summary>
    /// <exception cref="SqlException">A vector cannot have so few or so many dimensions.</exception>
    public SqlValue Allocate(long dimensions, out Span<float> numbers)
    {
        RequireDimensions(dimensions);
        byte[] bytes = GC.AllocateUninitializedArray<byte>((int)dimensions * sizeof(float));
        numbers = MemoryMarshal.Cast<byte, float>(bytes.AsSpan());
        return SqlValue.From(bytes);
    }

    /// <exception cref="SqlException">The numbers are no valid value of this type.</exception>
    public SqlValue Create(ReadOnlySpan<float> numbers)
    {
        SqlValue value = Allocate(numbers.Length, out Span<float> copy);
        numbers.CopyTo(copy);
        Round(copy);
        if (TensorPrimitives.IsFiniteAll<float>(copy))
            return value;
        int at = 0;
        while (float.IsFinite(copy[at]))
            at++;
        throw float.IsFinite(numbers[at]) ? OutOfRange(FloatFormat.ToText(numbers[at])) : NotFinite(float.IsNaN(numbers[at]));
    }

    /// <summary>Rounds numbers to this type's precision. One that is too large becomes infinite.</summary>
    public void Round(Span<float> numbers)
    {
        if (!isHalf)
            return;
        Span<Half> halves = stackalloc Half[256];
        for (int count; !numbers.IsEmpty; numbers = numbers[count..])
        {
            count = Math.Min(numbers.Length, halves.Length);
            TensorPrimitives.ConvertToHalf(numbers[..count], halves);
            TensorPrimitives.ConvertToSingle(halves[..count], numbers);
        }
    }

    /// <summary>Returns the type modifier of <c>vector(n)</c>, which is n.</summary>
    public int EncodeModifier(IReadOnlyList<int> numbers) => numbers is [>= 1 and <= DimensionsMax and int dimensions] ? dimensions
        : throw new SqlException(SqlState.InvalidParameterValue, numbers switch
        {
            [< 1] => $"dimensions for type {name} must be at least 1",
            [_] => $"dimensions for type {name} cannot exceed {DimensionsMax}",
            _ => "invalid type modifier",
        });

    /// <summary>Checks that a value has the dimensions of a type modifier, which is negative if any are allowed.</summary>
    public static SqlValue Fit(SqlValue value, int modifier) => modifier < 0 || NumbersOf(value).Length == modifier ? value
        : throw new SqlException(SqlState.DataException, $"expected {modifier} dimensions, not {NumbersOf(value).Length}");

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        ReadOnlySpan<char> rest = text.AsSpan().TrimStart(Spaces);
        if (rest is not ['[', ..])
            throw Invalid(text, "Vector contents must start with \"[\".");
        if (rest[1..].TrimStart(Spaces) is [']', ..])
            RequireDimensions(0);
        SqlValue value = Allocate(Math.Min(rest.Count(',') + 1, DimensionsMax), out Span<float> numbers);
        for (int count = 1; rest[0] != ']'; count++)
        {
            RequireDimensions(count);
            rest = rest[1..].TrimStart(Spaces);
            int end = rest.IndexOfAny(s_numberEnds) is >= 0 and int found ? found : rest.Length;
            numbers[count - 1] = ParseNumber(rest[..end], text);
            rest = rest[end..].TrimStart(Spaces);
            if (rest is not [',' or ']', ..])
                throw Invalid(text, detail: null);
        }

        return rest[1..].TrimStart(Spaces).IsEmpty ? value : throw Invalid(text, "Junk after closing right brace.");
    }

    private float ParseNumber(ReadOnlySpan<char> digits, string text)
    {
        const NumberStyles Style = NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint | NumberStyles.AllowExponent;
        ReadOnlySpan<char> word = digits is ['+' or '-', ..] ? digits[1..] : digits;
        if (word is not [(>= '0' and <= '9') or '.', ..] || !float.TryParse(digits, Style, CultureInfo.InvariantCulture, out float number))
        {
            bool isNaN = word.StartsWith("nan", StringComparison.OrdinalIgnoreCase);
            throw isNaN || word.StartsWith("inf", StringComparison.OrdinalIgnoreCase) ? NotFinite(isNaN) : Invalid(text, detail: null);
        }

        number = isHalf ? (float)(Half)number : number;
        return float.IsFinite(number) ? number : throw OutOfRange(digits.ToString());
    }

    public override string Format(SqlValue value, EvaluationContext context)
    {
        StringBuilder text = new();
        foreach (float number in NumbersOf(value))
        {
            text.Append(text.Length == 0 ? '[' : ',');

            // .NET and PostgreSQL write a number alike if neither uses an exponent.
            if (Math.Abs(number) is 0 or (>= 0.001f and < 100_000))
                text.Append(CultureInfo.InvariantCulture, $"{number:R}");
            else
                text.Append(FloatFormat.ToText(number));
        }

        return text.Append(']').ToString();
    }

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        ReadOnlySpan<float> numbers = NumbersOf(value);
        output.WriteInt32(numbers.Length << 16);
        Span<byte> bytes = output.GetSpan(numbers.Length * NumberBytes)[..(numbers.Length * NumberBytes)];
        if (isHalf)
            TensorPrimitives.ConvertToHalf(numbers, MemoryMarshal.Cast<byte, Half>(bytes));
        SwapBytes(isHalf ? bytes : value.Bytes, bytes);
        output.Advance(bytes.Length);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < HeaderBytes)
            throw TooShort();
        SqlValue value = Allocate(BinaryFields.ReadUInt16(ref bytes), out Span<float> numbers);
        if (BinaryFields.ReadUInt16(ref bytes) is not 0 and int unused)
            throw new SqlException(SqlState.DataException, $"expected unused to be 0, not {unused}");
        if (bytes.Length < numbers.Length * NumberBytes)
            throw TooShort();
        CheckLength(bytes, numbers.Length * NumberBytes);
        Span<byte> swapped = isHalf ? stackalloc byte[bytes.Length] : value.Bytes;
        SwapBytes(bytes, swapped);
        if (isHalf)
            TensorPrimitives.ConvertToSingle(MemoryMarshal.Cast<byte, Half>(swapped), numbers);

        // Create raises the error for the first number that is not finite.
        return TensorPrimitives.IsFiniteAll<float>(numbers) ? value : Create(numbers);
    }

    private void SwapBytes(ReadOnlySpan<byte> source, Span<byte> target)
    {
        if (isHalf)
            BinaryPrimitives.ReverseEndianness(MemoryMarshal.Cast<byte, short>(source), MemoryMarshal.Cast<byte, short>(target));
        else
            BinaryPrimitives.ReverseEndianness(MemoryMarshal.Cast<byte, int>(source), MemoryMarshal.Cast<byte, int>(target));
    }

    public override int Compare(SqlValue left, SqlValue right) => NumbersOf(left).SequenceCompareTo(NumbersOf(right));

    public override int Hash(SqlValue value)
    {
        HashCode hash = default;
        foreach (float number in NumbersOf(value))
            hash.Add(number);
        return hash.ToHashCode();
    }

    /// <summary>Each number is big-endian. A negative one is complemented, and any other has its sign bit set.</summary>
    public byte[] KeyOf(SqlValue value)
    {
        ReadOnlySpan<float> numbers = NumbersOf(value);
        byte[] key = new byte[numbers.Length * sizeof(float)];
        for (int i = 0; i < numbers.Length; i++)
        {
            int bits = BitConverter.SingleToInt32Bits(numbers[i]);
            BinaryPrimitives.WriteInt32BigEndian(key.AsSpan(i * sizeof(float)), numbers[i] < 0 ? ~bits : bits | int.MinValue);
        }

        return key;
    }

    private void RequireDimensions(long count)
    {
        if (count < 1)
            throw new SqlException(SqlState.DataException, $"{name} must have at least 1 dimension");
        if (count > DimensionsMax)
            throw new SqlException(SqlState.LimitExceeded, $"{name} cannot have more than {DimensionsMax} dimensions");
    }

    private static SqlException TooShort() => new(SqlState.ProtocolViolation, "insufficient data left in message");

    private SqlException Invalid(string text, string? detail) =>
        new(SqlState.InvalidText, $"invalid input syntax for type {name}: \"{text}\"") { Detail = detail };

    private SqlException OutOfRange(string number) => new(SqlState.NumberOutOfRange, $"\"{number}\" is out of range for type {name}");

    private SqlException NotFinite(bool isNaN) => new(SqlState.DataException, $"{(isNaN ? "NaN" : "infinite value")} not allowed in {name}");
}
