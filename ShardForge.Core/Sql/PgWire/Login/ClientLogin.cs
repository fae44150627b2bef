using System.Security.Authentication;
using System.Security.Cryptography;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.PgWire.Login;

/// <summary>Authenticates clients, and checks that their role may connect to the database. There is one per listener.</summary>
internal sealed class ClientLogin(PostgresListenerOptions options, SqlEngine engine)
{
    private const int PasswordBytesMax = 64 * 1024;

    // The delay after a wrong password, which slows down guessing.
    private static readonly TimeSpan s_failureDelay = TimeSpan.FromMilliseconds(500);

    private readonly byte[] _secretOfServer = RandomNumberGenerator.GetBytes(SHA256.HashSizeInBytes);
    private readonly PasswordVerifier? _administrator =
        options.AdministratorPassword is null ? null : PasswordVerifier.Create(options.AdministratorPassword);

    private TimeProvider TimeProvider => engine.Client.Context.TimeProvider;

    /// <returns>The authenticated role and its database.</returns>
    /// <exception cref="SqlException">The login was rejected. The caller must send the error to the client.</exception>
    public async Task<DatabaseLogin> AuthenticateAsync(StartupRequest request, ClientChannel channel, CancellationToken cancellationToken)
    {
        CatalogImage cluster = await engine.Catalogs.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false);
        Role? role = cluster.Security.Find(request.User);
        if (!(options.TrustLocal && channel.IsLocal))
            await CheckPasswordAsync(request.User, role, channel, cancellationToken).ConfigureAwait(false);
        if (role is null)
            throw new SqlException(SqlState.InvalidAuthorization, $"role \"{request.User}\" does not exist");
        if (!role.Has(RoleAttributes.Login))
            throw new SqlException(SqlState.InvalidAuthorization, $"role \"{request.User}\" is not permitted to log in");
        DatabaseLogin login = await DatabaseLogin.FindAsync(engine, cluster, request.Database, role, cancellationToken)
            .ConfigureAwait(false);
        channel.Writer.Begin('R');
        channel.Writer.WriteInt32((int)AuthenticationKind.Ok);
        channel.Writer.End();
        return login;
    }

    private async Task CheckPasswordAsync(string user, Role? role, ClientChannel channel, CancellationToken cancellationToken)
    {
        PasswordVerifier? verifier = FindVerifier(role);
        ScramExchange exchange = new(verifier ?? CreateVerifierForNobody(user), channel.Certificate);
        MessageWriter writer = channel.Writer;
        writer.Begin('R');
        writer.WriteInt32((int)AuthenticationKind.Sasl);
        if (channel.Certificate is not null)
            writer.WriteText(ScramExchange.BoundMechanism);
        writer.WriteText(ScramExchange.Mechanism);
        writer.WriteByte(0);
        writer.End();

        (string mechanism, string first) = ReadFirst(await ReadAsync(channel, cancellationToken).ConfigureAwait(false));
        Write(writer, AuthenticationKind.SaslContinue, exchange.AnswerFirst(mechanism, first));
        ReadOnlyMemory<byte> final = await ReadAsync(channel, cancellationToken).ConfigureAwait(false);
        if (exchange.AnswerFinal(Encoding.UTF8.GetString(final.Span)) is not { } answer)
        {
            // A guess that comes just before the login's time is up must be audited too. Only the log is told the cause.
            await Task.Delay(s_failureDelay, TimeProvider, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            string cause = role is null ? "the role does not exist"
                : verifier is null ? "the role has no password, or an expired one" : "the password does not match";
            throw new SqlException(SqlState.InvalidPassword, $"password authentication failed for user \"{user}\"",
                innerException: new AuthenticationException(cause));
        }

        Write(writer, AuthenticationKind.SaslFinal, answer);
    }

    /// <returns>The role's SCRAM verifier, or null if the role does not exist or has no valid password.</returns>
    private PasswordVerifier? FindVerifier(Role? role)
    {
        if (role?.Oid == Role.Administrator.Oid && _administrator is not null)
            return _administrator;
        bool isValid = role?.ValidUntil is not { } end || Timestamps.ToMicroseconds(TimeProvider.GetUtcNow()) < end;
        return isValid && role?.Password is { } password ? PasswordVerifier.TryParse(password) : null;
    }

    /// <summary>
    /// Creates a mock verifier that no password matches. Its salt is stable for each name, so a client cannot tell which roles exist.
    /// </summary>
    private PasswordVerifier CreateVerifierForNobody(string user)
    {
        const int IterationCount = 4_096, SaltBytes = 16;
        byte[] salt = HMACSHA256.HashData(_secretOfServer, Encoding.UTF8.GetBytes(user))[..SaltBytes];
        byte[] key = RandomNumberGenerator.GetBytes(SHA256.HashSizeInBytes);
        return new PasswordVerifier(IterationCount, salt, key, key);
    }

    private static (string Mechanism, string Message) ReadFirst(ReadOnlyMemory<byte> message)
    {
        MessageBody body = new(message);
        string mechanism = body.ReadText();
        int length = body.ReadInt32();
        string text = length < 0 ? "" : Encoding.UTF8.GetString(body.Take(length));
        body.CheckEnd();
        return (mechanism, text);
    }

    private static void Write(MessageWriter writer, AuthenticationKind kind, string text)
    {
        writer.Begin('R');
        writer.WriteInt32((int)kind);
        Encoding.UTF8.GetBytes(text, writer);
        writer.End();
    }

    private static async Task<ReadOnlyMemory<byte>> ReadAsync(ClientChannel channel, CancellationToken cancellationToken)
    {
        await channel.Writer.FlushAsync(cancellationToken).ConfigureAwait(false);
        if (!await channel.Reader.ReadAsync(PasswordBytesMax, cancellationToken).ConfigureAwait(false))
            throw new EndOfStreamException();
        return channel.Reader.Type == 'p'
            ? channel.Reader.Body
            : throw new SqlException(SqlState.ProtocolViolation,
                $"expected SASL response, got message type {channel.Reader.Type}");
    }

    private enum AuthenticationKind
    {
        Ok = 0,
        Sasl = 10,
        SaslContinue = 11,
        SaslFinal = 12,
    }
}
