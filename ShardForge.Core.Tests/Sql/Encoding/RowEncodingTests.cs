using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Encodings;

public sealed class RowEncodingTests
{
    private static readonly SqlValue s_balance = SqlValue.From(NumericText.Parse("12.50"));

    [Test]
    public void The_row_encoding_matches_the_golden_bytes()
    {
        byte[] row = RowEncoding.Encode(123, [2, 3], [SqlTypes.Text, SqlTypes.Numeric], [SqlValue.From("Ann"), s_balance]);
        Assert.That(Convert.ToHexString(row), Is.EqualTo("017B00000002000203" + "0306416E6E0204E2"));
    }

    [Test]
    public void A_column_added_after_the_row_was_written_reads_as_missing()
    {
        RowReader row = new(
            RowEncoding.Encode(7, [2, 5, 9], [SqlTypes.Text, SqlTypes.Int4, SqlTypes.Numeric],
                [SqlValue.From(""), SqlValue.Null, s_balance]));
        Assert.That(row.Transaction, Is.EqualTo(7));
        Assert.That(row.Read(2, SqlTypes.Text, out SqlValue text), Is.EqualTo(StoredColumn.Value));
        Assert.That(text.Text, Is.Empty);
        Assert.That(row.Read(5, SqlTypes.Int4, out _), Is.EqualTo(StoredColumn.Null));
        Assert.That(row.Read(6, SqlTypes.Int4, out _), Is.EqualTo(StoredColumn.Missing));
        Assert.That(row.Read(9, SqlTypes.Numeric, out SqlValue balance), Is.EqualTo(StoredColumn.Value));
        Assert.That(balance.Numeric.ToString(), Is.EqualTo("12.50"));
    }

    [TestCase(200)]
    [TestCase(300)]
    [TestCase(70_000)]
    public void Column_ids_and_offsets_widen_for_large_rows(int length)
    {
        string text = new('x', length);
        RowReader row = new(RowEncoding.Encode(1, [1, 2], [SqlTypes.Text, SqlTypes.Int8], [SqlValue.From(text), SqlValue.From(-5)]));
        row.Read(1, SqlTypes.Text, out SqlValue first);
        row.Read(2, SqlTypes.Int8, out SqlValue second);
        Assert.That(first.Text, Is.EqualTo(text));
        Assert.That(second.Integer, Is.EqualTo(-5));
    }

    [TestCase("bool", "false")]
    [TestCase("bool", "true")]
    [TestCase("int8", "-9223372036854775808")]
    [TestCase("int4", "128")]
    [TestCase("int4", "-129")]
    [TestCase("numeric", "-0.00")]
    [TestCase("numeric", "NaN")]
    [TestCase("numeric", "-Infinity")]
    [TestCase("numeric", "-123456789012345678901234567890.1234567890")]
    [TestCase("float4", "1.1")]
    [TestCase("float8", "-0")]
    [TestCase("bpchar", "a  ")]
    [TestCase("bytea", "\\x0001ff")]
    [TestCase("uuid", "00112233-4455-6677-8899-aabbccddeeff")]
    [TestCase("date", "-infinity")]
    [TestCase("time", "23:59:59.999999")]
    [TestCase("timestamp", "0044-03-15 12:00:00 BC")]
    [TestCase("interval", "-1 years -2 mons +3 days -04:05:06.7")]
    [TestCase("jsonb", "{\"a\": [1, null, \"x\"]}")]
    [TestCase("json", "{ \"a\":1 }")]
    [TestCase("_int4", "[0:1]={1,NULL}")]
    [TestCase("_text", "{{a,\"b c\"},{\"\",\"null\"}}")]
    public void Row_values_round_trip(string typeName, string text)
    {
        Assert.That(SqlTypes.TryGet(typeName, out SqlType? type));
        SqlValue value = type!.Format.Parse(text, EvaluationContext.Default);
        new RowReader(RowEncoding.Encode(1, [1], [type], [value])).Read(1, type, out SqlValue read);
        string expected = typeName == "bool" ? text[..1] : text == "-0.00" ? "0.00" : text;
        Assert.That(type.Format.Format(read, EvaluationContext.Default), Is.EqualTo(expected));
    }

    [Test]
    public void Corrupt_rows_are_reported_without_reading_out_of_bounds()
    {
        byte[] row = RowEncoding.Encode(123, [2, 3], [SqlTypes.Text, SqlTypes.Numeric], [SqlValue.From("Ann"), s_balance]);
        for (int length = 0; length < row.Length; length++)
        {
            byte[] cut = row[..length];
            Assert.Throws<CorruptionException>(() => _ = new RowReader(cut).Transaction, $"{length} bytes");
        }
    }
}
