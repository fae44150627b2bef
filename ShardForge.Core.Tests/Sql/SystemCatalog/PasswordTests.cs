using System.Security.Cryptography;
using ShardForge.Sql.Catalog.Security;

namespace ShardForge.Tests.Sql.SystemCatalog;

/// <summary>Tests the SCRAM verifiers that are stored in place of passwords.</summary>
public sealed class PasswordTests
{
    [Test]
    public void A_SCRAM_verifier_round_trips_and_has_its_own_salt()
    {
        PasswordVerifier verifier = PasswordVerifier.Create("secret");
        PasswordVerifier read = PasswordVerifier.TryParse(verifier.ToString())!;
        Assert.That(read.ToString(), Is.EqualTo(verifier.ToString()));
        Assert.That(read.StoredKey, Is.EqualTo(verifier.StoredKey));
        Assert.That(PasswordVerifier.Create("secret").Salt, Is.Not.EqualTo(verifier.Salt));
        Assert.That(verifier.ToString(), Does.Not.Contain("secret"));
    }

    [Test]
    public void A_verifier_may_have_set_bits_after_the_last_byte_of_its_salt()
    {
        string key = Convert.ToBase64String(new byte[SHA256.HashSizeInBytes]);
        Assert.That(PasswordVerifier.TryParse($"SCRAM-SHA-256$4096:c2FsdB==${key}:{key}")?.Salt, Is.EqualTo("salt"u8.ToArray()));
    }

    [TestCase("pass\u00ADword", "password", Description = "a soft hyphen is dropped")]
    [TestCase("a\u00A0b\u200Bc", "a b c", Description = "other spaces become plain ones")]
    [TestCase("m\u00B2 a\u0308", "m2 \u00E4", Description = "normalized to NFKC")]
    [TestCase("key\U0001F511\u2122", "key\U0001F511\u2122", Description = "unassigned in Unicode 3.2, so unchanged")]
    [TestCase("\u05D0\u00B2", "\u05D0\u00B2", Description = "right-to-left text must end so")]
    [TestCase("\u05D0\u00B2\u05D1", "\u05D02\u05D1")]
    [TestCase("\u00AD", "\u00AD", Description = "nothing would be left")]
    public void A_password_is_normalized_with_SASLprep_as_in_libpq(string typed, string sent)
    {
        PasswordVerifier verifier = PasswordVerifier.Create(typed);
        byte[] salted =
            Rfc2898DeriveBytes.Pbkdf2(sent, verifier.Salt, verifier.Iterations, HashAlgorithmName.SHA256, SHA256.HashSizeInBytes);
        Assert.That(verifier.ServerKey, Is.EqualTo(HMACSHA256.HashData(salted, "Server Key"u8)));
    }

    [Test]
    public void Text_that_is_not_a_valid_verifier_is_treated_as_a_password(
        [Values("secret", "", "SCRAM-SHA-256$4096:c2FsdA==$AAAA:AAAA", "SCRAM-SHA-256$0:a$b:c")] string text) =>
        Assert.That(PasswordVerifier.TryParse(text), Is.Null);
}
