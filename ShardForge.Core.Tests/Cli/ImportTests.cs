using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cli;

/// <summary>Tests the import of files as editors and spreadsheets save them, and the round trip through export.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ImportTests
{
    private const string Accents = "key,value\nuser/1,Ada Müller\nuser/2,„Spaß“\n";

    private static Encoding CodePage(string name)
    {
        Encoding.RegisterProvider(CodePagesEncodingProvider.Instance);
        return Encoding.GetEncoding(name);
    }

    private static IEnumerable<TestCaseData> Encodings =>
    [
        new(new UTF8Encoding(false)), new(new UTF8Encoding(true)), new(new UnicodeEncoding(false, true)),
        new(new UnicodeEncoding(true, true)), new(new UTF32Encoding(false, true)),
    ];

    [TestCaseSource(nameof(Encodings))]
    public async Task A_file_is_UTF8_or_has_a_byte_order_mark(Encoding encoding)
    {
        ToolRun run = await PreviewAsync([.. encoding.GetPreamble(), .. encoding.GetBytes(Accents)]);
        Assert.That((run.Code, Entries(run)), Is.EqualTo((0, "user/1=Ada Müller;user/2=„Spaß“")), run.Error);
    }

    [TestCase("windows-1250", "Wałęsa", "Line 3")]
    [TestCase("windows-1252", "Müller", "Line 3")]
    [TestCase("windows-1251", "Гуве Навабу", "Line 3")]
    [TestCase("gbk", "房合敬垦", "Line 3")]
    [TestCase("shift_jis", "課奮表", "Line 3")]
    [TestCase("utf-16", "Ada", "Line 1")]
    public async Task Any_other_encoding_must_be_named_and_is_then_read(string encoding, string name, string line)
    {
        byte[] bytes = CodePage(encoding).GetBytes($"key,value\na,1\nb,{name}\n");
        ToolRun unclear = await PreviewAsync(bytes);
        Assert.That((unclear.Code, unclear.Output), Is.EqualTo((ExitCode.Failed, "")));
        Assert.That(unclear.Error, Does.Contain(line).And.Contain("UTF-8, begin with a byte order mark").And.Contain("--encoding"));
        Assert.That(Entries(await PreviewAsync(bytes, "--encoding", encoding)), Is.EqualTo($"a=1;b={name}"));
    }

    [TestCase("key;value\na;1,5\nb;\"x;y\"\n", "a=1,5;b=x;y")]
    [TestCase("Key\tVALUE\na\t1\n", "a=1")]
    [TestCase("sep=;\r\nkey;value\r\na;1\r\n", "a=1")]
    [TestCase("Users of May\n\n,\nvalue,key,\n1,a,\n,,\n\n2,b\n", "a=1;b=2")]
    [TestCase("key, value\na, 1\nb,  2\n", "a=1;b= 2")]
    [TestCase("key,value\ra,1\rb,\"two\rlines\"\r", "a=1;b=two\rlines")]
    [TestCase("\"key\",\"value\"\n\"a\",\"said \"\"hi\"\"\"\n\"b\",5\" pipe\n", "a=said \"hi\";b=5\" pipe")]
    [TestCase("key,value\n\\x00ff,\\x41\nb,\\xampp\n", "\\x00ff=A;b=\\xampp")]
    [TestCase("key,value\na,'=1+1\nb,'tis\nc,-5\n", "a==1+1;b='tis;c=-5")]
    [TestCase("{\"key\":\"a\",\"value\":\"1\"}\n\n{\"value\":{ \"x\" : 1.50 },\"key\":2}\n", "a=1;2={\"x\":1.50}")]
    [TestCase("[\n  {\"key\":\"a\",\"value\":\"1\"},\n  {\"key\":\"b\",\"value\":true}\n]", "a=1;b=true")]
    public async Task A_file_is_parsed_as_intended(string text, string entries)
    {
        ToolRun run = await PreviewAsync(Bytes(text));
        Assert.That((run.Code, Entries(run)), Is.EqualTo((0, entries)), run.Error);
    }

    [TestCase("key,value\na,1\nb,2,3\n", "Line 3: there are 3 cells, and 2 columns")]
    [TestCase("key,value,city,age\n1,Ada,London,3\n2,Gra", "Line 3: there are 2 cells, and 4 columns")]
    [TestCase("key,value,note\n1,Miller, Ada,\n2,Grace,\n", "Line 2: there are 4 cells, and 3 columns")]
    [TestCase("key,value\na,1\nb,\"Gra", "Line 3: a quote is opened here and never closed")]
    [TestCase("key,value\na,1\n\"", "Line 3: a quote is opened here and never closed")]
    [TestCase("{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"Gra", "Line 2: no JSON object in one line")]
    [TestCase("key,value\na,1\n,2\n", "Line 3: the key is missing")]
    [TestCase("key,value\na\n", "Line 2: there are 1 cells; the value is missing")]
    [TestCase("key,value\na,1\nb,\"2\nc,3\n", "Line 3: a quote is opened here and never closed")]
    [TestCase("name,age\nAda,36\n", "line 1 is 'name,age'")]
    [TestCase("{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\"}\n", "Line 2: the value is missing")]
    [TestCase("{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\n", "Line 2: no JSON object in one line")]
    [TestCase("{\"key\":\"a\",\"value\":\"1\",\"age\":3}\n", "Line 1: 'age' is neither")]
    [TestCase("{\"key\":\"a\",\"value\":\"1\",\"value\":2}\n", "Line 1: the field 'value' comes twice")]
    [TestCase("{\"key\":\"a\",\"value\":\"\\ud800\"}\n", "Line 1: a string has half")]
    [TestCase("[{\"key\":\"a\",\"value\":\"1\"},", "LineNumber")]
    [TestCase("key,value\na,\"1\nb,2\nc,\"3\n", "takes the lines up to 4")]
    [TestCase("key,value,value\na,1,2\n", "two columns")]
    [TestCase("PK\u0003\u0004", "Excel workbook")]
    [TestCase("", "The file is empty")]
    public async Task Ambiguous_input_is_reported_with_its_line_and_nothing_is_imported(string text, string message)
    {
        ToolRun run = await PreviewAsync(Bytes(text));
        Assert.That((run.Code, run.Output), Is.EqualTo((ExitCode.Failed, "")));
        Assert.That(run.Error, Does.Contain(message).And.Contain("Nothing was imported."));
    }

    [TestCase("key,value\na,1\nb,2\na,3\n", 1, "b=2;a=3", "Line 4 has the same key as line 2")]
    [TestCase("key,value\na,\\x41\n", 0, "a=A", "Line 2: \\x and hexadecimal digits")]
    [TestCase("{\"key\":\"a\",\"value\":1,\"expiresAt\":\"2001-01-01T00:00:00Z\"}", 0, "", "Line 1: the entry has expired")]
    [TestCase("{\"id\":1,\"Name\":\"Ada\",\"age\":3}", 0, "1=Ada", "the fields 'age'", "--key", "id", "--value", "name")]
    [TestCase("key,value\n1,Ada\n2,Gra", 0, "1=Ada;2=Gra", "Line 3: the file ends without a line break")]
    [TestCase("key,value\na,1,\nb,2,\n", 0, "a=1;b=2", "The separator at the end of each row")]
    [TestCase("sep=;\na;1\n", 0, "a=1", "1 entries", "--no-header")]
    public async Task Changed_or_skipped_input_is_reported(string text, int code, string entries, string message, params string[] options)
    {
        ToolRun run = await PreviewAsync(Bytes(text), options);
        Assert.That((run.Code, Entries(run)), Is.EqualTo((code, entries)), run.Error);
        Assert.That(run.Error, Does.Contain(message));
    }

    [Test]
    public async Task Invalid_bytes_are_never_replaced()
    {
        byte[] start = Bytes("key,value\na,Müller\n");
        byte[][] contents =
        [
            [.. Encoding.UTF8.Preamble, .. start, 0xFC], [.. start, .. "b,"u8, 0xFC, 0x20, 0xE4], [.. start, .. "b,"u8, 0xC3],
            [.. Encoding.Unicode.Preamble, .. Encoding.Unicode.GetBytes("key,value\na,1\nb,"), 0x00, 0xD8, 0x41, 0x00],
            [.. "[\n\n{\"key\":\"a\",\"value\":\""u8, 0xFC, .. "\"}]"u8],
        ];
        foreach (byte[] content in contents)
        {
            ToolRun run = await PreviewAsync(content);
            Assert.That((run.Code, run.Error.Contains("Line 3", StringComparison.Ordinal)), Is.EqualTo((ExitCode.Failed, true)), run.Error);
        }
    }

    [Test]
    [Platform(Exclude = "Win")]
    public async Task A_pipe_is_read_as_a_file()
    {
        using System.IO.Pipes.AnonymousPipeServerStream writing = new(System.IO.Pipes.PipeDirection.Out);
        using SafeHandle reading = writing.ClientSafePipeHandle;
        await writing.WriteAsync(Encoding.Unicode.GetBytes("\uFEFFkey,value\r\na,1\r\n"));
        writing.SafePipeHandle.Dispose();
        ToolRun run = await ToolRun.CallAsync("import", $"/dev/fd/{reading.DangerousGetHandle()}", "--dry-run");
        Assert.That(Entries(run), Is.EqualTo("a=1"), run.Error);
    }

    [Test]
    public async Task An_import_skips_bad_lines_or_resumes_at_a_line_on_request()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 2 });
        string file = Path.Combine(data, "rows.csv");
        await File.WriteAllTextAsync(file,
            "key,value\n" + string.Concat(Enumerable.Range(2, 2_500).Select(static i => i == 7 ? "broken\n" : $"k{i},{i}\n")));
        Assert.That((await ToolRun.CallAsync("import", file, "--data", data)).Code, Is.EqualTo(ExitCode.Failed));
        Assert.That(await db.ScanAsync(KeyRange.All).CountAsync(), Is.Zero);
        ToolRun rest = await ToolRun.CallAsync("import", file, "--from", "2001", "--json", "--data", data);
        Assert.That((rest.Code, rest.Output), Is.EqualTo((0, "{\"imported\":501,\"skipped\":0,\"lastLine\":2501}\n")), rest.Error);
        Assert.That((await ToolRun.CallAsync("import", file, "--skip-errors", "--data", data)).Code, Is.EqualTo(ExitCode.Difference));
        Assert.That(await db.ScanAsync(KeyRange.All).CountAsync(), Is.EqualTo(2_499));
    }

    [Test]
    public async Task Exported_data_round_trips_through_import([Values] bool csv)
    {
        using TempFolder data = new(), copy = new(), files = new();
        string[] texts = ["", "=1+1", "'=1+1", "+cmd|' /C calc'!A0", "-5", "-5+3", "@SUM(A1)", "\t=1", " a ", "a,b;c", "\"q\"",
            "two\r\nlines", "\\x41", "\\x", "Ada Müller 👩‍🔧", "\u202Ex"];
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 2 });
        await using ShardForgeCluster other =
            await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = copy, ShardCount = 1 });
        foreach (string text in texts)
            await db.PutAsync(text, text);
        await db.PutAsync(new byte[] { 0, 1, 255 }, new byte[] { 0xC3, 0x28 });
        string exported = await ToolRun.ReadAsync(["export", "--data", data, .. csv ? new[] { "--csv" } : []]);
        if (csv)
            Assert.That(exported.Split("\r\n").SelectMany(static line => line.Split(',')).Select(static cell => cell.Trim('"')),
                Has.None.Matches("^[=+@]"));
        string file = Path.Combine(files, "export");
        await File.WriteAllTextAsync(file, exported);
        await ToolRun.ReadAsync("import", file, "--data", copy);
        List<string> expected = await db.ScanAsync(KeyRange.All).Select(Hex).ToListAsync(),
            found = await other.ScanAsync(KeyRange.All).Select(Hex).ToListAsync();
        Assert.That(found, Is.EqualTo(expected).And.Count.EqualTo(texts.Length + 1));

        static string Hex(KeyValuePair<byte[], byte[]> entry) => $"{Convert.ToHexString(entry.Key)}={Convert.ToHexString(entry.Value)}";
    }

    private static async Task<ToolRun> PreviewAsync(byte[] content, params string[] options)
    {
        using TempFolder folder = new();
        string file = Path.Combine(folder, "file");
        await File.WriteAllBytesAsync(file, content);
        return await ToolRun.CallAsync(["import", file, "--dry-run", .. options]);
    }

    private static string Entries(ToolRun run) =>
        string.Join(';', run.Output.Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(static line =>
    {
        System.Text.Json.JsonElement entry = System.Text.Json.JsonElement.Parse(line);
        return $"{entry.GetProperty("key")}={entry.GetProperty("value")}";
    }));
}
