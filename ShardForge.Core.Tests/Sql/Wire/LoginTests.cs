using System.Buffers.Binary;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Npgsql;
using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>Tests authentication and TLS, and that clients that violate the protocol do not affect others.</summary>
public sealed class LoginTests
{
    private static async Task<object?> AskAsync(NpgsqlConnectionStringBuilder builder, string text = "select 1")
    {
        builder.Pooling = false;
        await using NpgsqlConnection connection = new(builder.ConnectionString);
        await connection.OpenAsync();
        await using NpgsqlCommand command = new(text, connection);
        return await command.ExecuteScalarAsync();
    }

    private static async Task<string> StateOfAsync(NpgsqlConnectionStringBuilder builder) =>
        (await Assert.ThrowsAsync<PostgresException>(() => AskAsync(builder)))!.SqlState;

    [Category("Slow")]
    [Test]
    public async Task A_password_is_required_and_a_wrong_one_reveals_nothing_about_the_user()
    {
        await using WireNode node = await WireNode.OpenAsync(static options => options with
        {
            TrustLocal = false,
            AdministratorPassword = WireNode.Password,
        });
        NpgsqlConnectionStringBuilder good = node.ConnectionString();
        good.Password = WireNode.Password;
        Assert.That(await AskAsync(good), Is.EqualTo(1));
        await AskAsync(good, "create role ann login password 'a'");
        NpgsqlConnectionStringBuilder ann = node.ConnectionString();
        (ann.Username, ann.Password) = ("ann", "a");
        Assert.That(await AskAsync(ann, "select current_user::text"), Is.EqualTo("ann"));

        NpgsqlConnectionStringBuilder wrong = node.ConnectionString();
        wrong.Password = "wrong";
        Assert.That(await StateOfAsync(wrong), Is.EqualTo("28P01"));
        wrong.Username = "nobody";
        Assert.That(await StateOfAsync(wrong), Is.EqualTo("28P01"));
        good.Database = "nothing";
        Assert.That(await StateOfAsync(good), Is.EqualTo("3D000"));
    }

    [Test]
    public async Task A_connection_uses_TLS_with_channel_binding()
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        CertificateRequest request = new("CN=localhost", key, HashAlgorithmName.SHA256);
        using X509Certificate2 made = request.CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
        using X509Certificate2 certificate = X509CertificateLoader.LoadPkcs12(made.Export(X509ContentType.Pkcs12), password: null);
        await using WireNode node = await WireNode.OpenAsync(options => options with
        {
            TrustLocal = false,
            AdministratorPassword = WireNode.Password,
            ServerCertificate = () => certificate,
        });
        NpgsqlConnectionStringBuilder builder = node.ConnectionString();
        (builder.Password, builder.SslMode, builder.ChannelBinding) = (WireNode.Password, SslMode.Require, ChannelBinding.Require);
        Assert.That(await AskAsync(builder), Is.EqualTo(1));
        builder.SslNegotiation = SslNegotiation.Direct;
        Assert.That(await AskAsync(builder), Is.EqualTo(1));
    }

    [Test]
    public void Password_authentication_without_TLS_is_refused_before_the_node_opens()
    {
        ShardForgeConfig config =
            new() { Durable = false, Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Any, 0) } };
        Assert.That(Assert.Throws<ConfigurationException>(() => ShardForgeCluster.Open(config))!.Message,
            Does.Contain("Postgres.ServerCertificate"));
    }

    [Test]
    public async Task A_client_over_the_connection_limit_is_refused_until_a_slot_is_free()
    {
        await using WireNode node = await WireNode.OpenAsync(static options => options with { ConnectionsMax = 1 });
        NpgsqlConnectionStringBuilder builder = node.ConnectionString();
        builder.Pooling = false;
        await using (NpgsqlConnection first = new(builder.ConnectionString))
        {
            await first.OpenAsync();
            Assert.That(await StateOfAsync(builder), Is.EqualTo("53300"));
        }

        // The server notices a closed connection only after a delay.
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(1));
        object? answer = null;
        while (answer is null)
        {
            try
            {
                answer = await AskAsync(builder);
            }
            catch (PostgresException error) when (error.SqlState == "53300" && !limit.IsCancellationRequested)
            {
                await Task.Yield();
            }
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Protocol_violations_do_not_affect_other_clients()
    {
        await using WireNode node = await WireNode.OpenAsync();
        List<Socket> halfOpen = [];
        for (int i = 0; i < 300; i++)
            halfOpen.Add(await ConnectAsync(node));
        byte[][] broken =
        [
            [0x7F, 0xFF, 0xFF, 0xFF],
            [0, 0, 0, 3],
            [0xFF, 0xFF, 0xFF, 0xFF, 1, 2, 3],
            [0, 0, 0, 9, 0, 3, 0, 0, (byte)'u'],
            "GET / HTTP/1.1\r\n\r\n"u8.ToArray(),
        ];
        foreach (byte[] bytes in broken)
            Assert.That(await ReadToEndAsync(await SendAsync(node, bytes, isAll: true)), Is.Not.Null);

        // Log in, and then announce a statement of 2 GiB that never arrives.
        byte[] startup = [0, 0, 0, 0, 0, 3, 0, 0, .. Encoding.ASCII.GetBytes("user\0shardforge\0\0")];
        BinaryPrimitives.WriteInt32BigEndian(startup, startup.Length);
        string answer = await ReadToEndAsync(await SendAsync(node, [.. startup, (byte)'Q', 0x7F, 0xFF, 0xFF, 0xFF, (byte)'s']));
        Assert.That(answer, Does.Contain("08P01"));
        using Socket waiting = await SendAsync(node, [.. startup, (byte)'Q', 0x08, 0, 0, 0, (byte)'s']);
        Assert.That(await AskAsync(node.ConnectionString()), Is.EqualTo(1));
        foreach (Socket socket in halfOpen)
            socket.Dispose();
    }

    [Test]
    public async Task A_client_that_does_not_authenticate_is_disconnected()
    {
        await using WireNode node = await WireNode.OpenAsync(static options => options with { LoginTimeout = TimeSpan.FromMilliseconds(200) });
        Assert.That(await ReadToEndAsync(await ConnectAsync(node)), Is.Empty);
    }

    [Test]
    public async Task A_stopping_node_notifies_its_clients()
    {
        WireNode node = await WireNode.OpenAsync();
        byte[] startup = [0, 0, 0, 0, 0, 3, 0, 0, .. Encoding.ASCII.GetBytes("user\0shardforge\0\0")];
        BinaryPrimitives.WriteInt32BigEndian(startup, startup.Length);
        using Socket client = await SendAsync(node, startup);
        byte[] first = new byte[1];
        await client.ReceiveAsync(first);
        Task<string> rest = ReadToEndAsync(client);
        await node.DisposeAsync();
        Assert.That(await rest, Does.Contain("57P01"));
    }

    private static async Task<Socket> ConnectAsync(WireNode node)
    {
        Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(node.EndPoint);
        return socket;
    }

    private static async Task<Socket> SendAsync(WireNode node, byte[] bytes, bool isAll = false)
    {
        Socket socket = await ConnectAsync(node);
        await socket.SendAsync(bytes);
        if (isAll)
            socket.Shutdown(SocketShutdown.Send);
        return socket;
    }

    /// <summary>Reads until the server closes the connection.</summary>
    private static async Task<string> ReadToEndAsync(Socket socket)
    {
        StringBuilder text = new();
        byte[] buffer = new byte[4_096];
        try
        {
            while (await socket.ReceiveAsync(buffer) is > 0 and int count)
                text.Append(Encoding.Latin1.GetString(buffer, 0, count));
        }
        catch (SocketException)
        {
            // The server reset the connection because it closed with unread bytes.
        }

        socket.Dispose();
        return text.ToString();
    }
}
