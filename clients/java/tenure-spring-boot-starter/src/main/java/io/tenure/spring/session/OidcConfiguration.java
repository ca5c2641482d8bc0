package io.tenure.spring.session;

import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry;

/** Gives Spring Security the registry with which back-channel logouts of OpenID Connect end sessions in Tenure. */
@ConditionalOnClass(name = OidcLogouts.INTERFACE)
final class OidcConfiguration {
    @Bean
    @ConditionalOnMissingBean
    OidcSessionRegistry tenureOidcSessionRegistry(TenureSessionRepository repository) {
        return new OidcLogouts(repository);
    }

    @Bean
    SmartInitializingSingleton tenureOidcRegistryCheck(ObjectProvider<OidcSessionRegistry> registries) {
        return () -> {
            if (!(registries.getIfUnique() instanceof OidcLogouts)) {
                LogFactory.getLog(OidcConfiguration.class).warn("the application has its own OidcSessionRegistry, with which Spring "
                        + "Security's handler for back-channel logouts cannot end sessions in Tenure; remove that bean");
            }
        };
    }
}
