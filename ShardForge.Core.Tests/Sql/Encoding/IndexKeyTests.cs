using System.Buffers;
using System.Security.Cryptography;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Encodings;

/// <summary>Tests the keys of containers and of hash indexes, and what a key tells about its value.</summary>
public sealed class IndexKeyTests
{
    /// <summary>The values ascend as in PostgreSQL. Those that are joined by a tilde are equal.</summary>
    [TestCase("_int4", "{}|{-1}|[0:0]={1}|{1}|{{1}}|{1,0}|{1,2}|{{1,2}}|{{1},{2}}|{1,NULL}|{2}|{NULL}")]
    [TestCase("_text", "{\"\"}|{a}|{a,\"\"}|{a,b}|{ab}|{NULL}")]
    [TestCase("numrange", "empty|(,1)|(,1]|(,)|[1,1]|[1,2)~[1.0,2.00)|[1,2]|[1,)|(1,2)|(1,)|[2,3)")]
    [TestCase("int4multirange", "{}|{(,1)}|{[1,2)}|{[1,2),[3,4)}|{[1,2),[3,5)}|{[1,3)}")]
    [TestCase("timetz", "11:00+00|13:00+01|12:00+00|11:00-01|12:30+00")]
    [TestCase("interval", "-1 day|0|23:00|1 day~24:00|30 days~1 mon|360 days~1 year|365 days")]
    [TestCase("jsonb", "null|\"a\"|\"b\"|-1|1~1.0|false|true|[2]|[1,1]|[1,2]|{}|{\"a\":2}|{\"b\":1}|{\"b\":2}|{\"a\":1,\"b\":1}")]
    public void Keys_sort_like_their_values_and_are_skipped_whole_by_a_stand_in_type(string name, string ascending)
    {
        SqlType type = TypeOf(name);
        foreach (KeyColumn column in (KeyColumn[])[KeyColumn.Ascending(type), KeyColumn.Descending(type)])
        {
            byte[][] keys = [.. ascending.Split('|').Select(equal => equal.Split('~')
                .Select(text => Encode(column, type.Format.Parse(text, EvaluationContext.Default)))
                .DistinctBy(Convert.ToHexString).Single())];
            for (int i = 1; i < keys.Length; i++)
            {
                Assert.That(Math.Sign(keys[i].AsSpan().SequenceCompareTo(keys[i - 1])), Is.EqualTo(column.IsDescending ? -1 : 1), $"{i}");
                AssertSkipped(keys[i], column with { Type = KeyEncoding.StandInFor(type) });
            }
        }
    }

    [Test]
    public void A_hash_index_replaces_only_an_encoding_of_more_than_128_bytes_by_its_digest()
    {
        KeyColumn plain = KeyColumn.Ascending(SqlTypes.Text), hashed = plain with { HasDigests = true };
        SqlValue longest = SqlValue.From(new string('a', 127)), longer = SqlValue.From(new string('a', 128));
        ArrayBufferWriter<byte> key = new();

        KeyEncoding.Append(key, hashed, longest);
        KeyEncoding.Append(key, hashed, longer);

        Assert.That(key.WrittenSpan.ToArray(),
            Is.EqualTo((byte[])[.. Encode(plain, longest), 0xFE, .. SHA256.HashData(Encode(plain, longer))]));
        for (int length = 120; length < 160; length++)
            AssertSkipped(Encode(hashed, SqlValue.From(new string('a', length))), hashed);
    }

    [TestCase("int8", "300")]
    [TestCase("text", "a\u0001b")]
    [TestCase("bytea", "\\x0002")]
    [TestCase("uuid", "00112233-4455-6677-8899-aabbccddeeff")]
    [TestCase("float8", "1.5")]
    [TestCase("numeric", "-12.5")]
    [TestCase("interval", "1 day")]
    public void A_key_that_ends_inside_a_column_is_corruption(string name, string text)
    {
        KeyColumn column = KeyColumn.Ascending(TypeOf(name));
        byte[] key = Encode(column, column.Type.Format.Parse(text, EvaluationContext.Default));
        AssertSkipped(key, column with { Type = KeyEncoding.StandInFor(column.Type) });
        for (int length = 0; length < key.Length; length++)
            AssertCorrupt(key[..length], column);
    }

    [TestCase("int8", "89010203040506070809")]
    [TestCase("numeric", "72")]
    [TestCase("numeric", "8F847FFFFFFF0301")]
    public void A_key_with_an_impossible_number_is_corruption(string name, string bytes) =>
        AssertCorrupt(Convert.FromHexString(bytes), KeyColumn.Ascending(TypeOf(name)));

    [Test]
    public void A_type_has_one_form_only_if_its_equal_values_are_identical()
    {
        string[] oneForm = ["int4", "text", "uuid", "date", "bytea", "_int4", "int4range", "int4multirange"];
        string[] several =
            ["numeric", "float4", "float8", "bpchar", "interval", "jsonb", "_numeric", "numrange", "nummultirange", "record"];

        Assert.That(oneForm.Concat(several).Where(static name => KeyTypes.HasOneForm(TypeOf(name))), Is.EqualTo(oneForm));
    }

    private static void AssertSkipped(byte[] key, KeyColumn column)
    {
        ReadOnlySpan<byte> rest = [.. key, 0x01];
        KeyEncoding.Skip(ref rest, column);
        Assert.That(rest.Length, Is.EqualTo(1));
    }

    private static void AssertCorrupt(byte[] key, KeyColumn column)
    {
        byte[] whole = NamespaceKey.Create(KeyNamespace.Tables, key, default);
        Assert.Throws<CorruptionException>(() => new RowDecoder(0, [new KeyField(column, 0)], []).Read(whole, [], new SqlValue[1]));
        Assert.Throws<CorruptionException>(() =>
        {
            ReadOnlySpan<byte> rest = key;
            KeyEncoding.Skip(ref rest, column);
        });
    }

    private static SqlType TypeOf(string name) =>
        SqlTypes.TryGet(name, out SqlType? type) ? type : throw new ArgumentOutOfRangeException(nameof(name), name, "No such type.");

    private static byte[] Encode(KeyColumn column, SqlValue value)
    {
        ArrayBufferWriter<byte> key = new();
        KeyEncoding.Append(key, column, value);
        return key.WrittenSpan.ToArray();
    }
}
