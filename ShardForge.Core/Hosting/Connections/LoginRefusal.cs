using System.Net.Sockets;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Syntax;

namespace ShardForge.Hosting.Connections;

/// <summary>Tells a PostgreSQL client why no node takes its connection.</summary>
internal static class LoginRefusal
{
    private const int StartupBytesMax = 10_000, RequestPrefix = 1234;

    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(10);

    /// <summary>Answers the startup message with an error, and closes the connection. Never throws.</summary>
    public static async Task SendAsync(Socket client, SqlException error)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        try
        {
            using CancellationTokenSource limit = new(s_limit);
            client.Blocking = true;
            using ClientChannel channel = new(client);

            // A client that asks for encryption would not show an error in place of the answer.
            while (await channel.Reader.ReadStartupAsync(StartupBytesMax, limit.Token).ConfigureAwait(false)
                && new MessageBody(channel.Reader.Body).ReadInt32() >> 16 == RequestPrefix)
            {
                channel.Writer.WriteByte((byte)'N');
                await channel.Writer.FlushAsync(limit.Token).ConfigureAwait(false);
            }

            channel.Writer.WriteError(error, isFatal: true);
            await channel.Writer.FlushAsync(limit.Token).ConfigureAwait(false);
        }
        catch (Exception)
        {
            // The client has gone, or does not speak the protocol.
        }
        finally
        {
            client.Dispose();
        }
    }
}
