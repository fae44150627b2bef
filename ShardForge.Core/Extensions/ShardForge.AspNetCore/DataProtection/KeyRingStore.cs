using System.Security.Cryptography;
using System.Text;
using System.Transactions;
using System.Xml.Linq;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Hosting.Connections;

namespace ShardForge.AspNetCore.DataProtection;

/// <summary>The key ring of one application and database, as one encrypted value of the cluster. Thread-safe.</summary>
/// <remarks>The value is not among those of the caches, which may be lost. A backup has to include it.</remarks>
internal sealed class KeyRingStore(IServiceProvider services, string application, string? database)
{
    private const int UnknownOutcomesMax = 3;

    // A single node in memory, as of a test or of the build's OpenAPI document, needs no secret that outlives the process.
    private static readonly string s_secretOfProcess = RandomNumberGenerator.GetHexString(64);

    // A tool that only builds the host opens no node.
    private ShardForgeCluster Node => field ??= services.GetService<ShardForgeCluster>() ?? throw new InvalidOperationException(
        "AddShardForgeDataProtection needs a node. Call AddShardForge, or leave it out while ShardForge:Enabled is false.");

    private string Name => field ??= $"dataprotection/{Uri.EscapeDataString(FindDatabase())}/{Uri.EscapeDataString(application)}";

    /// <summary>Reads the ring, and stores it again if it was changed, or if its encryption has to follow the node's secrets.</summary>
    /// <param name="change">Changes the ring, and returns whether it did. It is called again if another copy was faster.</param>
    /// <param name="cancellationToken">Cancels the call.</param>
    /// <returns>An element whose children are the keys and the revocations.</returns>
    /// <exception cref="ConfigurationException">The node has no secret, or none that decrypts the ring.</exception>
    public async Task<XElement> ChangeAsync(Func<XElement, bool> change, CancellationToken cancellationToken)
    {
        using TransactionScope apart = new(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        string[] secrets = FindSecrets();
        byte[] key = Encoding.UTF8.GetBytes(Name);
        for (int unknownOutcomes = 0; ;)
        {
            byte[]? stored = await Node.GetAsync(key, options: null, cancellationToken).ConfigureAwait(false);
            KeyRingEnvelope envelope = stored is null ? KeyRingEnvelope.Create(secrets, "<ring/>"u8.ToArray())
                : KeyRingEnvelope.TryOpen(stored, secrets) ?? throw RefuseOtherSecret();
            XElement ring = XElement.Parse(Encoding.UTF8.GetString(envelope.Content));
            bool isChanged = change(ring);
            if (!isChanged && !envelope.HasNewSecrets)
                return ring;
            try
            {
                byte[] value = envelope.Seal(Encoding.UTF8.GetBytes(ring.ToString(SaveOptions.DisableFormatting)));
                if (await Node.CompareAndSetAsync(key, stored, value, cancellationToken).ConfigureAwait(false))
                    return ring;
            }
            catch (OutcomeUnknownException) when (++unknownOutcomes < UnknownOutcomesMax)
            {
                // The next read shows whether the change is still missing.
            }
            catch (ShardForgeException) when (!isChanged)
            {
                // A full disk must not stop the logins. The next refresh of any copy encrypts the ring again.
                return ring;
            }
        }
    }

    private string FindDatabase() => Node.LentDatabase ?? database ?? services.GetService<HostedDatabase>()?.Databases switch
    {
        null or [] => "postgres",
        [var only] => only,
        var several => throw new ConfigurationException(nameof(database), "The connection strings have the databases "
            + $"{string.Join(" and ", several)}, so it is not clear whose keys of Data Protection this program uses. Pass the one that it "
            + "has had so far to AddShardForgeDataProtection, as the argument database."),
    };

    private string[] FindSecrets() => Node.Node.Config switch
    {
        { ClusterSecret: { } secret } config => [.. config.AdditionalClusterSecrets.Prepend(secret).Distinct(StringComparer.Ordinal)],
        { DataDirectory: null, PeerTls: null } => [s_secretOfProcess],
        _ => throw new ConfigurationException(nameof(ShardForgeConfig.ClusterSecret), "AddShardForgeDataProtection encrypts its keys with "
            + "the ClusterSecret, and this node has none. Make a secret with `openssl rand -base64 32`, and give it to every copy, also "
            + "to a single one, such as in the variable ShardForge__ClusterSecret."),
    };

    private ConfigurationException RefuseOtherSecret() => new(nameof(ShardForgeConfig.ClusterSecret),
        $"The keys of Data Protection in '{Name}' are encrypted with another ClusterSecret, as after a restore from another cluster. "
        + "Nothing was changed. Start once with that secret in AdditionalClusterSecrets. Or give the keys up with "
        + $"`shardforge delete {Name}`, which ends all logins, and makes all that they have protected unreadable.");
}
