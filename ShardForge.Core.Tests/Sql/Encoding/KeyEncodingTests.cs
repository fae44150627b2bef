using System.Buffers;
using System.Numerics;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Encodings;

/// <summary>The key encoding is a stored format, so its bytes must never change. Encoded keys must sort like their values.</summary>
public sealed class KeyEncodingTests
{
    [TestCase("int4", "0", "80")]
    [TestCase("int8", "1", "8101")]
    [TestCase("int2", "300", "82012C")]
    [TestCase("int8", "-1", "7F")]
    [TestCase("int8", "-300", "7DFED4")]
    [TestCase("int8", "9223372036854775807", "887FFFFFFFFFFFFFFF")]
    [TestCase("int8", "-9223372036854775808", "778000000000000000")]
    [TestCase("bool", "true", "8101")]
    [TestCase("timestamptz", "2026-01-01 00:00Z", "8702EA470AE86000")]
    [TestCase("text", "", "01")]
    [TestCase("text", "a", "6101")]
    [TestCase("text", "\u0001\u0002\u0003", "020102020301")]
    [TestCase("bpchar", "a  ", "6101")]
    [TestCase("bytea", "\\x00ff", "800200FF01")]
    [TestCase("uuid", "00112233-4455-6677-8899-aabbccddeeff", "8000112233445566778899AABBCCDDEEFF")]
    [TestCase("float8", "1.5", "80BFF8000000000000")]
    [TestCase("float4", "-1.5", "804007FFFFFFFFFFFF")]
    [TestCase("float8", "-0", "808000000000000000")]
    [TestCase("numeric", "12.50", "8F81010E3401")]
    [TestCase("numeric", "-12.5", "717EFEF1CBFE")]
    [TestCase("numeric", "0.001", "8F7F0C01")]
    [TestCase("numeric", "0.00", "80")]
    [TestCase("numeric", "NaN", "91")]
    [TestCase("numeric", "-Infinity", "70")]
    [TestCase("interval", "1 mon", "8000000000000000000002" + "5B7F3D4000")]
    public void Key_encodings_match_the_golden_bytes(string type, string text, string bytes) =>
        Assert.That(Encode(KeyColumn.Ascending(Type(type)), Parse(type, text)), Is.EqualTo(bytes));

    [TestCase("int4", "1", "7EFE")]
    [TestCase("text", "a", "9EFE")]
    [TestCase("numeric", "12.50", "707EFEF1CBFE")]
    public void Descending_values_are_complemented(string type, string text, string bytes) =>
        Assert.That(Encode(KeyColumn.Descending(Type(type)), Parse(type, text)), Is.EqualTo(bytes));

    [Test]
    public void Nulls_sort_last_unless_the_column_is_nulls_first()
    {
        Assert.That(Encode(KeyColumn.Ascending(SqlTypes.Int4), SqlValue.Null), Is.EqualTo("FF"));
        Assert.That(Encode(new KeyColumn(SqlTypes.Int4, IsDescending: false, IsNullsFirst: true), SqlValue.Null), Is.EqualTo("00"));
        Assert.That(Encode(KeyColumn.Descending(SqlTypes.Int4), SqlValue.Null), Is.EqualTo("00"));
        Assert.That(Encode(new KeyColumn(SqlTypes.Int4, IsDescending: true, IsNullsFirst: false), SqlValue.Null), Is.EqualTo("FF"));
    }

    /// <summary>Table 108 is accounts and table 109 is orders. Both rows are placed by customer 42.</summary>
    [Test]
    public void Rows_with_the_same_placement_value_share_a_slot()
    {
        Slot slot = TableKey.SlotOf([SqlTypes.Int4], [SqlValue.From(42)]);
        Assert.That(Key(108, 1, slot, (KeyColumn.Ascending(SqlTypes.Int4), SqlValue.From(42))), Is.EqualTo("816C8101812A0D5B"));
        Assert.That(
            Key(109, 1, slot, (KeyColumn.Ascending(SqlTypes.Int8), SqlValue.From(42)),
                (KeyColumn.Ascending(SqlTypes.Int4), SqlValue.From(7))), Is.EqualTo("816D8101812A81070D5B"));
        Assert.That(TableKey.SlotOf([SqlTypes.Int8], [SqlValue.From(42)]), Is.EqualTo(slot), "another width, the same slot");

        SqlValue email = SqlValue.From("ann@x.io");
        Slot unique = TableKey.SlotOf([SqlTypes.Text], [email]);
        Assert.That(Key(108, 2, unique, (KeyColumn.Ascending(SqlTypes.Text), email)), Is.EqualTo("816C8102616E6E40782E696F013D38"));

        (KeyColumn, SqlValue) balance = (KeyColumn.Descending(SqlTypes.Numeric), Parse("numeric", "12.50"));
        Assert.That(Key(108, 3, slot, balance, (KeyColumn.Ascending(SqlTypes.Int4), SqlValue.From(42))),
            Is.EqualTo("816C8103707EFEF1CBFE812A0D5B"));
    }

    [Test]
    public void Encoded_keys_sort_like_their_values_and_round_trip()
    {
        Random random = new(20261221);
        foreach ((SqlType type, Func<SqlValue> next) in Generators(random))
        {
            foreach (KeyColumn column in new[] { KeyColumn.Ascending(type), KeyColumn.Descending(type) })
            {
                for (int i = 0; i < 20_000; i++)
                {
                    SqlValue left = next();
                    SqlValue right = next();
                    byte[] first = Bytes(column, left);
                    byte[] second = Bytes(column, right);
                    int expected = Math.Sign(type.Format.Compare(left, right)) * (column.IsDescending ? -1 : 1);
                    if (Math.Sign(first.AsSpan().SequenceCompareTo(second)) != expected)
                        Assert.Fail($"{column}: {Show(type, left)} = {Convert.ToHexString(first)}, {Show(type, right)} is misplaced");
                    ReadOnlySpan<byte> rest = [.. first, 0xAB];
                    if (type.Format.Compare(KeyEncoding.Read(ref rest, column), left) != 0 || rest.Length != 1)
                        Assert.Fail($"{column}: {Show(type, left)} does not come back from {Convert.ToHexString(first)}");
                    rest = (byte[])[.. i % 100 == 0 ? Bytes(column, SqlValue.Null) : first, 0x01];
                    KeyEncoding.Skip(ref rest, column);
                    if (rest.Length != 1)
                        Assert.Fail($"{column}: {Show(type, left)} is not stepped over as a whole");
                }
            }
        }
    }

    [Test]
    public void Json_has_no_order_and_is_refused_as_a_key()
    {
        ArrayBufferWriter<byte> key = new();
        Assert.That(() => KeyEncoding.Append(key, KeyColumn.Ascending(SqlTypes.Json), SqlValue.From("1")), Throws.TypeOf<SqlException>());
    }

    private static IEnumerable<(SqlType Type, Func<SqlValue> Next)> Generators(Random random)
    {
        yield return (SqlTypes.Int8, () => SqlValue.From(random.NextInt64(long.MinValue, long.MaxValue) >> random.Next(64)));
        yield return (SqlTypes.Float8, () => SqlValue.From(random.Next(10) switch
        {
            0 => double.NaN,
            1 => random.Next(2) == 0 ? double.PositiveInfinity : double.NegativeInfinity,
            2 => random.Next(2) == 0 ? 0.0 : -0.0,
            _ => BitConverter.Int64BitsToDouble(random.NextInt64(long.MinValue, long.MaxValue)),
        }));
        yield return (SqlTypes.Text,
            () => SqlValue.From(string.Concat(Enumerable.Range(0, random.Next(4)).Select(_ => Character(random)))));
        yield return (SqlTypes.Bytea, () => SqlValue.From(Enumerable.Range(0, random.Next(4)).Select(_ => (byte)random.Next(4)).ToArray()));
        yield return (SqlTypes.Numeric,
            () =>
                SqlValue.From(
                    SqlNumeric.Create((BigInteger)(random.NextInt64() >> random.Next(64)) * (random.Next(3) - 1), random.Next(12))));
        yield return (SqlTypes.Uuid, () =>
        {
            byte[] bytes = new byte[16];
            random.NextBytes(bytes);
            return SqlValue.From(new Guid(bytes));
        }
        );
    }

    private static string Character(Random random) => random.Next(6) switch
    {
        0 => "\u0001",
        1 => "\u0002",
        2 => "😀",
        3 => "\uE000",
        4 => "é",
        _ => ((char)random.Next('a', 'd')).ToString(),
    };

    private static string Show(SqlType type, SqlValue value) => type.Format.Format(value, EvaluationContext.Default);

    private static SqlType Type(string name) => SqlTypes.TryGet(name, out SqlType? type) ? type : throw new ArgumentException(name);

    private static SqlValue Parse(string type, string text) => Type(type).Format.Parse(text, EvaluationContext.Default);

    private static string Encode(KeyColumn column, SqlValue value) => Convert.ToHexString(Bytes(column, value));

    private static byte[] Bytes(KeyColumn column, SqlValue value)
    {
        ArrayBufferWriter<byte> key = new();
        KeyEncoding.Append(key, column, value);
        return key.WrittenSpan.ToArray();
    }

    private static string Key(long table, long index, Slot slot, params (KeyColumn Column, SqlValue Value)[] columns)
    {
        ArrayBufferWriter<byte> key = new();
        TableKey.AppendPrefix(key, table, index);
        foreach ((KeyColumn column, SqlValue value) in columns)
            KeyEncoding.Append(key, column, value);
        TableKey.AppendSlot(key, slot);
        Assert.That(TableKey.ReadSlot(key.WrittenSpan), Is.EqualTo(slot));
        return Convert.ToHexString(key.WrittenSpan);
    }
}
