using System.IO.Pipelines;
using System.Text;
using Npgsql;
using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>COPY through streams and through Npgsql. The tests of the clients compare its formats and messages with PostgreSQL's.</summary>
public sealed class CopyTests
{
    private const string Rows = "select string_agg(row(id, name, price)::text, ' ' order by id) from t";

    private WireNode _node = null!;
    private ShardForgeConnection _db = null!;

    [OneTimeSetUp]
    public async Task StartAsync() => _node = await WireNode.OpenAsync();

    [OneTimeTearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [SetUp]
    public async Task CreateAsync()
    {
        _db = await _node.Cluster.Sql.OpenConnectionAsync();
        await _db.AskAsync("drop table if exists t; create table t (id serial primary key, name text default 'none', price numeric)");
    }

    [TearDown]
    public async Task CloseAsync() => await _db.DisposeAsync();

    [TestCase("format text")]
    [TestCase("format csv")]
    [TestCase(@"format csv, header, delimiter ';', quote '''', escape '\', null 'N'")]
    [TestCase("format text, encoding 'gb18030'")]
    [TestCase("format binary")]
    public async Task Copy_output_round_trips_wherever_the_stream_is_split(string options)
    {
        await _db.AskAsync("""
            with parts (part) as (select unnest(array[E'\uFEFF', '', null, E'\n', E'\r', E'\t', '\', '.', 'N', '"', '''', ',', ';', '€']))
            insert into t (name) select a.part || b.part from parts a, parts b
            """);
        object? before = await _db.AskAsync(Rows);
        using MemoryStream data = new();
        Assert.That(await _db.CopyToAsync($"copy t (name, id) to stdout ({options})", data), Is.EqualTo(196));
        foreach (int piece in (int[])[1, 2, 7, int.MaxValue])
        {
            await _db.AskAsync("delete from t");
            await _db.CopyFromAsync($"copy t (name, id) from stdin ({options})", new PieceStream(data.ToArray(), piece));
            Assert.That(await _db.AskAsync(Rows), Is.EqualTo(before), $"pieces of {piece}");
        }
    }

    [TestCase("\u00EF\u00BB\u00BF1,a,1.5\r\n2,b,\r\n")]
    [TestCase("1,a,1.5\r2,b,")]
    [TestCase("\"1\",\"a\", 1.5 \n+2,b,\n\\.\n")]
    public async Task Equivalent_spellings_of_a_copy_file_load_the_same_rows(string file)
    {
        await LoadAsync(file);
        Assert.That(await _db.AskAsync(Rows), Is.EqualTo("(1,a,1.5) (2,b,)"));
    }

    [TestCase("id,name,price\n1,a,1\n", "line 1, column id", "HEADER")]
    [TestCase("1;a;1,5\n", "line 1", "DELIMITER ';'")]
    [TestCase("1,a,1\n\n", "line 2", "empty")]
    [TestCase("1,a,1\n2,\u00E9,1\n", "line 2", "ENCODING")]
    [TestCase("\u00FF\u00FE1\0,\0a\0,\01\0\r\0\n\0", "line 1", "UTF-16")]
    [TestCase("1,\"a\nb\",1\n2,a,\"1,5\"\n", "line 3, column price", "decimal point")]
    [TestCase("1,a,N/A\n", "line 1, column price", "NULL 'N/A'")]
    public async Task A_malformed_file_is_rejected_with_position_and_cause(string file, string place, string cause)
    {
        ShardForgeSqlException error = (await Assert.ThrowsAsync<ShardForgeSqlException>(() => LoadAsync(file)))!;
        Assert.That(error.Where, Does.StartWith($"COPY t, {place}"));
        Assert.That(error.Hint, Does.Contain(cause));
        Assert.That(await _db.AskAsync("select count(*) from t"), Is.Zero);
    }

    [Test]
    public async Task A_header_with_the_columns_in_another_order_is_named_as_the_cause() => Assert.That(
        (await Assert.ThrowsAsync<ShardForgeSqlException>(() => LoadAsync("name,id,price\na,1,1\n", "format csv, header")))!.Hint,
        Does.Contain("the header differs"));

    [Test]
    public async Task A_duplicate_in_a_later_batch_names_its_line_and_no_row_stays()
    {
        string file = string.Concat(Enumerable.Range(1, 2_500).Select(static line => $"{(line == 2_222 ? 5 : line)},a,1\n"));
        ShardForgeSqlException error = (await Assert.ThrowsAsync<ShardForgeSqlException>(() => LoadAsync(file)))!;
        Assert.That((error.SqlState, error.Where), Is.EqualTo(("23505", "COPY t, line 2222")));
        Assert.That(await _db.AskAsync("select count(*) from t"), Is.Zero);
    }

    [Test]
    public async Task The_default_marker_inserts_the_column_default_unless_it_is_quoted()
    {
        await LoadAsync("?,?,1\n?,\"?\",2\n", "format csv, default '?'");
        Assert.That(await _db.AskAsync(Rows), Is.EqualTo("(1,none,1) (2,?,2)"));
    }

    [Test]
    public async Task A_stream_that_fails_or_is_cancelled_leaves_no_row([Values] bool fails)
    {
        Pipe pipe = new(new PipeOptions(pauseWriterThreshold: 1, resumeWriterThreshold: 1));
        using CancellationTokenSource cancel = new();
        Task copying = _db.CopyFromAsync("copy t (name) from stdin", pipe.Reader.AsStream(), cancel.Token);
        await pipe.Writer.WriteAsync(Encoding.ASCII.GetBytes(new string('\n', 1_500)));
        await (fails ? pipe.Writer.CompleteAsync(new IOException()).AsTask() : cancel.CancelAsync());
        Assert.That(await Assert.CatchAsync(() => copying), fails ? Is.TypeOf<IOException>() : Has.Property("SqlState").EqualTo("57014"));
        Assert.That(await _db.AskAsync("select count(*) from t"), Is.Zero);
    }

    [Test]
    public async Task Copy_requires_select_and_insert_privileges_and_cannot_access_server_files()
    {
        Assert.That(await _db.AskAsync("copy t to 'rows.txt'").StateAsync(), Is.EqualTo("0A000"));
        await _db.AskAsync("create role guest; set role guest");
        Assert.That(await _db.CopyToAsync("copy t to stdout", Stream.Null).StateAsync(), Is.EqualTo("42501"));
        Assert.That(await LoadAsync("1,a,1").StateAsync(), Is.EqualTo("42501"));
    }

    [Test]
    public async Task Npgsql_imports_and_exports_and_an_abandoned_import_leaves_no_row()
    {
        await using NpgsqlConnection client = await _node.Clients.OpenConnectionAsync();
        foreach (int id in (int[])[1, 2])
        {
            await using NpgsqlBinaryImporter import = await client.BeginBinaryImportAsync("copy t from stdin binary");
            await import.WriteRowAsync(CancellationToken.None, id, "a", 1.50m);
            if (id == 2)
                await import.CompleteAsync();
        }

        await using NpgsqlBinaryExporter export = await client.BeginBinaryExportAsync("copy t (id, price) to stdout binary");
        Assert.That((export.StartRow(), export.Read<int>(), export.Read<decimal>(), export.StartRow()), Is.EqualTo((2, 2, 1.50m, -1)));
    }

    [TestCase("a\n\\.\nb\n", @"\. a b")]
    [TestCase("\\.\r\n\\.\r\n", @"\. \.")]
    [TestCase("a\n\\.", @"\. a")]
    public async Task A_backslash_and_a_dot_are_a_row_of_CSV(string file, string expected)
    {
        foreach (int piece in (int[])[1, 3, int.MaxValue])
        {
            await _db.AskAsync("delete from t");
            await _db.CopyFromAsync("copy t (name) from stdin csv", new PieceStream(Encoding.UTF8.GetBytes(file), piece));
            Assert.That(await _db.AskAsync("select string_agg(name, ' ' order by name) from t"), Is.EqualTo(expected));
        }
    }

    [TestCase("psql", "copy t (name) from stdin csv", "a\n\\.\n", null, 1)]
    [TestCase("psql", "COPY  t (name) FROM STDIN csv", "a\n\\.\nb\n", null, 3)]
    [TestCase("psql", "COPY  t (name) FROM STDIN csv", "a\n\\.\n", "22P04", 0)]
    [TestCase("psql", "COPY  t (id, name) FROM STDIN csv", "1,a\n\\.\n", null, 1)]
    [TestCase("other", "copy t (name, id) from stdin csv", "a,1\n\\.\nb,2\n", "22P04", 0)]
    [TestCase("other", "copy t (name) from stdin", "a\n\\.\nb\nc\n", null, 1)]
    public async Task The_end_marker_drops_no_row_of_CSV(string client, string statement, string file, string? state, int count)
    {
        await _db.AskAsync($"set application_name = {client}");
        Assert.That(await _db.CopyFromAsync(statement, new PieceStream(Encoding.UTF8.GetBytes(file), 1)).StateAsync(), Is.EqualTo(state));
        Assert.That(await _db.AskAsync("select count(*) from t"), Is.EqualTo(count));
    }

    [TestCase("silent", 0)]
    [TestCase("default", 1)]
    [TestCase("verbose", 6)]
    public async Task Rows_whose_values_do_not_fit_their_types_are_skipped(string verbosity, int noticeCount)
    {
        await _db.AskAsync("""
            drop domain if exists positive cascade; create domain positive as int not null check (value > 0);
            alter table t alter name type varchar(2), alter name drop default, alter price type positive
            """);
        List<string> notices = [];
        _db.Notice += (_, notice) => notices.Add(notice.Message);
        const string File = "x,a,1\n1,a,1\n2,long,1\n3,a,0\n4,a,\ny\n5,,2\n";
        Assert.That(await LoadAsync(File, $"format csv, on_error ignore, reject_limit 5, log_verbosity {verbosity}"), Is.EqualTo(2));
        Assert.That(await _db.AskAsync(Rows), Is.EqualTo("(1,a,1) (5,,2)"));
        string[] all =
        [
            "skipping row due to data type incompatibility at line 1 for column \"id\": \"x\"",
            "skipping row due to data type incompatibility at line 3 for column \"name\": \"long\"",
            "skipping row due to data type incompatibility at line 4 for column \"price\": \"0\"",
            "skipping row due to data type incompatibility at line 5 for column \"price\": null input",
            "skipping row due to data type incompatibility at line 6 for column \"id\": \"y\"",
            "5 rows were skipped due to data type incompatibility",
        ];
        Assert.That(notices, Is.EqualTo(all[^noticeCount..]));
    }

    [TestCase("1,a,1\nx,a,1\ny,a,1\n", "on_error ignore, reject_limit 1", "22P02")]
    [TestCase("1,a,1\n1,a,1\n", "on_error ignore", "23505")]
    [TestCase("1,a,1\n,a,1\n", "on_error ignore", "23502")]
    [TestCase("1,a,1\n2,a\n", "on_error ignore", "22P04")]
    [TestCase("1,a,1\nx,a,1,1\n", "on_error ignore", "22P04")]
    [TestCase("1,a,1\nx,\u00E9,1\n", "on_error ignore", "22021")]
    [TestCase("x,a,1\n", "on_error stop", "22P02")]
    [TestCase("", "on_error skip", "22023")]
    [TestCase("", "reject_limit 1", "22023")]
    [TestCase("", "on_error ignore, reject_limit 0", "22023")]
    [TestCase("", "log_verbosity loud", "22023")]
    public async Task Other_errors_fail_a_load_that_skips_rows(string file, string options, string state)
    {
        Assert.That(await LoadAsync(file, $"format csv, {options}").StateAsync(), Is.EqualTo(state));
        Assert.That(await _db.AskAsync("select count(*) from t"), Is.Zero);
    }

    [Test]
    public async Task A_star_forces_null_or_not_null_in_all_columns()
    {
        await LoadAsync("1,\"\",\"\"\n", "format csv, force_null *");
        await _db.CopyFromAsync("copy t (id, name) from stdin csv force not null *", new MemoryStream("2,\n"u8.ToArray()));
        Assert.That(await _db.AskAsync(Rows), Is.EqualTo("(1,,) (2,\"\",)"));
    }

    private Task<long> LoadAsync(string file, string options = "format csv") =>
        _db.CopyFromAsync($"copy t from stdin ({options})", new MemoryStream(Encoding.Latin1.GetBytes(file)));

    private sealed class PieceStream(byte[] bytes, int pieceBytes) : MemoryStream(bytes)
    {
        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            base.ReadAsync(buffer[..Math.Min(buffer.Length, pieceBytes)], cancellationToken);
    }
}
